package harness

import (
	"os"
	"path/filepath"
)

// InCheckout returns the path of a file of the checkout. The cases run in test/cases.
func InCheckout(path string) string { return filepath.Join("..", "..", path) }

// ReadFromCheckout returns a file of the checkout, such as a page of the manual.
func ReadFromCheckout(path string) ([]byte, error) { return os.ReadFile(InCheckout(path)) }
