package core

import "strings"

// MaxText is the maximum length of a text for operators in a command, in bytes. State keeps up to
// 512 events. With texts of this length they fit into a snapshot, even if each byte is escaped.
const MaxText = 2 << 10

// Truncate returns text unchanged if it has at most the given number of bytes. Otherwise it cuts text at a character
// boundary within that length, and appends "…".
func Truncate(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}

// TruncateTexts returns the command with each text for operators cut to MaxText. Names, keys and
// addresses are not changed. It is used before a command is proposed. Apply does not cut texts,
// because old logs were applied without that.
func TruncateTexts(c Command) Command {
	cut := func(texts ...*string) {
		for _, text := range texts {
			*text = Truncate(*text, MaxText)
		}
	}
	switch c := c.(type) {
	case Configure:
		cut(&c.By, &c.Changes)
		return c
	case SetNodeState:
		cut(&c.Reason)
		return c
	case RunFailed:
		cut(&c.Reason)
		cut(&c.Wait.Work.Name)
		return c
	case Restart:
		cut(&c.Reason)
		return c
	case Release:
		cut(&c.Reason)
		return c
	case Vacated:
		cut(&c.Failure)
		return c
	case Contained:
		cut(&c.Reason, &c.Failure)
		return c
	case NoteDatabase:
		cut(&c.Server)
		return c
	case BlockService:
		cut(&c.Reason)
		return c
	case OrderFence:
		cut(&c.Reason)
		return c
	case AddProof:
		cut(&c.Proof.By, &c.Proof.Reading)
		return c
	case EndAttempt:
		cut(&c.Note)
		return c
	case CloseFence:
		cut(&c.Reason)
		return c
	case AddRequest:
		cut(&c.By)
		return c
	case BeginOperation:
		cut(&c.By)
		return c
	case AnswerRequest:
		cut(&c.Answer)
		return c
	case AddEvent:
		cut(&c.Reason)
		return c
	case AddOutage:
		cut(&c.Reason)
		return c
	case SetRow:
		cut(&c.Reason)
		return c
	case NoteBackup:
		cut(&c.To, &c.Failure)
		return c
	case NoteDelivery:
		cut(&c.Failure)
		return c
	case AddWebToken:
		cut(&c.By)
		return c
	case RevokeWebToken:
		cut(&c.By)
		return c
	case Finalize:
		cut(&c.Version, &c.By)
		return c
	}
	return c
}
