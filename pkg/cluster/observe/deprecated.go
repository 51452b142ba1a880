package observe

// DecideLimit is the former name of DecideTimeout.
//
// Deprecated: Use DecideTimeout.
const DecideLimit = DecideTimeout

// ReadLimit is the former name of ReadTimeout.
//
// Deprecated: Use ReadTimeout.
const ReadLimit = ReadTimeout
