package lab

// BeginsWithOlderPrograms reports whether the nodes first run the programs of an earlier release.
func (l *Lab) BeginsWithOlderPrograms() bool { return l.opts.Programs != "" }
