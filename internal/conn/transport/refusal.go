package transport

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// IsACLFailure reports whether the user lacks a permission.
func IsACLFailure(err error) bool { return IsReply(err) && IsACLText(err.Error()) }

// IsACLText is IsACLFailure for the text of an error. The wording differs outside a script, inside one up to Redis 7.0, and
// inside one in later versions.
func IsACLText(text string) bool {
	return hasAnyOf(text, "NOPERM", "The user executing the script can't", "ACL failure in script")
}

// LacksPermission reports whether the ACL has denied the named command, and not one that go-redis has sent before it, such
// as SELECT or CLUSTER SLOTS. name is in lower case, without a subcommand.
func LacksPermission(err error, name string) bool {
	return IsACLFailure(err) && strings.Contains(strings.ToLower(replyText(err)), "'"+name)
}

// mayConcernCommand reports whether err may be the refusal of one particular command, as opposed to a reply about
// the connection, the data or the server's state.
func mayConcernCommand(err error) bool {
	if replyText(err) == "" || IsNil(err) {
		return false
	}
	return !hasReplyPrefix(err, temporaryPrefixes...) &&
		!hasReplyPrefix(err, "WRONGTYPE", "OOM", "NOAUTH", "WRONGPASS", "DENIED", "ERR invalid password", "ERR AUTH", "ERR Client sent AUTH",
			"ERR Protocol error", "ERR DB index", "ERR SELECT", "ERR This instance has cluster support disabled")
}

// isRefusal is mayConcernCommand without the replies with which a proxy reports an outage.
func isRefusal(err error) bool { return mayConcernCommand(err) && !isUpstreamOutage(err) }

// Unsupported reports whether err says that the server doesn't have the named command, or doesn't allow it to this
// user. Only such a reply justifies not sending the command again. name is in lower case, without a subcommand.
func Unsupported(err error, name string) bool {
	if !mayConcernCommand(err) {
		return false
	}
	if IsACLFailure(err) {
		return LacksPermission(err, name)
	}
	text := strings.ToLower(replyText(err))
	return hasAnyOf(text, "unknown command", "unknown subcommand", "wrong number of arguments", "unsupported", "not supported",
		"not allowed", "disabled")
}

// lacksSubscribe matches the replies of Redis and Envoy, of Garnet and Dragonfly, and of Camellia and Tair.
var lacksSubscribe = regexp.MustCompile(`(?i)^ERR (unknown command|s?subscribe is (disabled|not supported)|command 's?subscribe' not support)`)

// LacksSubscribe reports whether a reply to SUBSCRIBE or SSUBSCRIBE says that the server refuses it for every channel.
func LacksSubscribe(err error) bool { return lacksSubscribe.MatchString(replyText(err)) }

// namesPing matches the ways in which servers name PING in a refusal. The name of a channel may contain that word too.
var namesPing = regexp.MustCompile("(?i)command ['`]ping['`]|['`]ping['`] command|^ERR ping ")

// IsRefusedPing reports whether err is the refusal of PING, and not that of another command on the same connection.
func IsRefusedPing(err error) bool { return namesPing.MatchString(RedactText(replyText(err))) }

// refusedError adds a command's name to an error reply. Proxies and managed services often omit it.
type refusedError struct {
	name  string
	reply error
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("%v (%s)", e.reply, strings.ToUpper(e.name))
}
func (e *refusedError) Unwrap() error { return e.reply }

// Named adds the name of a command to its error, if the server refused it without naming it. An error inside
// a script concerns another command; see explain.
func Named(name string, err error) error {
	if !mayConcernCommand(err) || raisedInScript(err) || strings.Contains(strings.ToLower(err.Error()), "'"+name) {
		return err
	}
	return &refusedError{name, err}
}

// explain is like WrapError, but adds the command that failed inside the script, and the keys that an ACL denied.
// Servers often name neither.
func explain(c *script.Call, err error) error {
	wrapped, text := WrapError(err), err.Error()
	if !mayConcernCommand(err) {
		return wrapped
	}
	details := []string{c.Script.Name()}
	if at := raisedAt.FindStringSubmatch(text); at != nil {
		n, _ := strconv.Atoi(at[1]) // a number out of range is ignored below
		if lines := strings.Split(c.Script.Source(), "\n"); n >= 1 && n <= len(lines) {
			for _, command := range called.FindAllStringSubmatch(lines[n-1], -1) {
				details = append(details, fmt.Sprintf("line %d: %s", n, strings.ToUpper(command[1])))
			}
		}
	}
	if IsACLFailure(err) && strings.Contains(text, "key") {
		details = append(details, "the keys are "+errs.QuoteAll(c.Keys))
	}
	if len(details) == 1 {
		return wrapped
	}
	return fmt.Errorf("%w (%s)", wrapped, strings.Join(details, ", "))
}
