package container

import "testing"

func TestBeginning(t *testing.T) {
	b := &prefixBuffer{limit: 5}
	for _, text := range []string{"abc", "def", "ghi"} {
		if n, err := b.Write([]byte(text)); n != 3 || err != nil {
			t.Fatalf("Write = %d, %v", n, err)
		}
	}
	if b.text() != "abcde" {
		t.Errorf("kept %q", b.text())
	}
}
