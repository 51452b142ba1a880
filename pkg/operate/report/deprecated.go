package report

// NewProblem returns a problem whose card has the whole text as its title, and the whole advice as one step.
//
// Deprecated: Use Finding.Problem.
func NewProblem(kind, about, text, next string) Problem {
	return Problem{Kind: kind, About: about, Text: text, Next: next}
}
