package transport

// upstreamPrefixes are the error replies of a proxy or service that can't reach its server, has timed out waiting for it, or
// sheds load. They are temporary. Unlike temporaryPrefixes, they don't show whether the command ran, and they may concern
// only some keys, because a sharding proxy may have lost only one of its servers.
//
// Any other unknown reply is a denial, or a mistake in the set-up would block a waiter for good. So add only a text that
// has a source.
var upstreamPrefixes = []string{
	// Envoy 1.40, as observed. It also gives the second reply for a key without a route. It gives the third for a command that
	// it splits, such as SCAN or EXISTS, even if the server has denied that command.
	"upstream failure", "no upstream host", "finished with ",
	// Predixy, from Response.cpp.
	"ERR no server connection avaliable", "ERR no server avaliable", "ERR server connection close", //nolint:misspell // its spelling
	// Camellia, from ErrorReply.java and its plugins.
	"ERR proxy upstream", "ERR proxy not available", "ERR proxy too busy", "ERR command execute timeout", "ERR request too frequent",
	// twemproxy replies with the text of an errno; see its nc_message.c.
	"ERR Connection refused", "ERR Connection timed out", "ERR Connection reset", "ERR Broken pipe",
	// Tair, from its pages on common errors and on throttling.
	"ERR redis temporary failure", "ERR request refused, too many pending", "THROTTLED",
	// Upstash, from its troubleshooting pages.
	"ERR max concurrent connections exceeded",
	// Dragonfly, from main_service.cc.
	"ERR Can not execute during SHUTTING DOWN",
}

// isUpstreamOutage reports whether err is one of those replies.
func isUpstreamOutage(err error) bool { return hasReplyPrefix(err, upstreamPrefixes...) }
