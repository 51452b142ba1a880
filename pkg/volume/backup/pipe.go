package backup

import (
	"context"
	"errors"
	"io"
)

// output is what a program writes.
type output struct {
	*io.PipeReader
	kill  context.CancelFunc
	ended chan error
	whole bool // it was read to its end
}

// Pipe returns what a program writes. Close stops the program, or returns its error if all was read.
func Pipe(ctx context.Context, program Export) io.ReadCloser {
	ctx, kill := context.WithCancel(ctx)
	r, w := io.Pipe()
	o := &output{PipeReader: r, kill: kill, ended: make(chan error, 1)}
	go func() {
		err := program(ctx, w)
		_ = w.CloseWithError(err)
		o.ended <- err
	}()
	return o
}

// Read implements io.Reader.
func (o *output) Read(p []byte) (int, error) {
	n, err := o.PipeReader.Read(p)
	o.whole = o.whole || errors.Is(err, io.EOF)
	return n, err
}

// Close stops the program.
func (o *output) Close() error {
	defer o.kill()
	if !o.whole { // the reader has had an error of its own
		o.kill()
		_ = o.PipeReader.Close()
		<-o.ended
		return nil
	}
	return <-o.ended
}
