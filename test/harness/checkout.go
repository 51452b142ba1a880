package harness

import (
	"os"
	"path/filepath"
)

// ReadFromCheckout returns a file of the checkout, such as a page of the manual. The cases run in test/cases.
func ReadFromCheckout(path string) ([]byte, error) {
	return os.ReadFile(filepath.Join("..", "..", path))
}
