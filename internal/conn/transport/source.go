package transport

import "slices"

// form is how a command names its script. After NOSCRIPT, a call is sent again in the next form. It needs the last
// form if the command with the shared source was refused, or routed to another server.
//
// A source can have 70 times the size of its command, and thousands of releases can find their script missing at once. So the
// retries in a batch share one source. They also go to the front of the queue, so that the commands behind them find the script.
// Those of the class readOnly don't, because a gate keeps their queue short, and nor do urgent ones.
type form uint8

const (
	byHash         form = iota // EVALSHA
	bySharedSource             // EVAL, or EVALSHA if an earlier command of its batch loads the script
	bySource                   // EVAL
)

// addSharedSources gives each shared source to the first command that needs it.
func (b *batch) addSharedSources() {
	var added []string
	for _, cmd := range b.cmds {
		if c, ok := cmd.(*command); ok && c.form == bySharedSource {
			c.form = byHash // if it is sent again, a hook may still be reading its arguments
			if !slices.Contains(added, c.source) {
				c.Args()[0], c.Args()[1] = "eval", c.source
				added = append(added, c.source)
			}
		}
	}
}
