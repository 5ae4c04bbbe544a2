package transport

import (
	"context"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Info implements script.Transport. Each section is a command of its own, because Redis 6 accepts only one.
func (t *Transport) Info(ctx context.Context, key string, sections ...string) (string, error) {
	s := t.serverOf(key)
	if s.node == nil {
		return "", script.ErrNoReply // the slot map isn't loaded yet
	}
	cmds := make([]redis.Cmder, len(sections))
	for i, section := range sections {
		cmds[i] = newCommand(ctx, "info", section)
	}
	t.sendAside(ctx, s, cmds...)
	var info strings.Builder
	for _, cmd := range cmds {
		if err := cmd.Err(); err != nil && !isRefusal(err) {
			return "", WrapError(err)
		}
		text, _ := cmd.(*command).Val().(string)
		info.WriteString(text + "\n")
	}
	return info.String(), nil
}
