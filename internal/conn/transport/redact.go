package transport

import "regexp"

// echoedArguments matches the rest of a reply to an unknown command. If that command is HELLO or AUTH, it
// contains the password.
var echoedArguments = regexp.MustCompile(`(?s), with args beginning with:.*`)

// RedactText returns an error text without the arguments that a server has echoed.
func RedactText(text string) string { return echoedArguments.ReplaceAllString(text, "") }

// redactedError is an error whose text went through RedactText.
type redactedError struct {
	text   string
	unwrap func() error // not the error itself, which %#v would print
}

func (e *redactedError) Error() string { return e.text }
func (e *redactedError) Unwrap() error { return e.unwrap() }

// Redact returns err, with a text that went through RedactText. err may be nil.
func Redact(err error) error {
	if err == nil || !echoedArguments.MatchString(err.Error()) {
		return err
	}
	return &redactedError{RedactText(err.Error()), func() error { return err }}
}
