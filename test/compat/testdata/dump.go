package main

import (
	"fmt"
	"strconv"
	"time"
)

func init() { modes["dump"] = dump }

// dumpScript returns the server's time, and then the commands that restore all keys but the reports and the queues of
// clients. It is one script, so that no key expires meanwhile.
const dumpScript = `
local commands = { redis.call('TIME') }
local keys = redis.call('KEYS', '*')
table.sort(keys)
for _, key in ipairs(keys) do
  if key ~= 'holdfast:waits' and not string.find(key, ':holdfast:{.*}:queue') then
    local kind = redis.call('TYPE', key).ok
    if kind == 'string' then
      table.insert(commands, { 'SET', key, redis.call('GET', key) })
    elseif kind == 'list' then
      table.insert(commands, { 'RPUSH', key, unpack(redis.call('LRANGE', key, 0, -1)) })
    elseif kind == 'hash' then
      local fields = redis.call('HGETALL', key)
      for i = 1, #fields, 2 do
        table.insert(commands, { 'HSET', key, fields[i], fields[i + 1] })
      end
    elseif kind == 'zset' then
      local members = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
      for i = 1, #members, 2 do
        table.insert(commands, { 'ZADD', key, members[i + 1], members[i] })
      end
    else
      return redis.error_reply('dump.go lacks the type ' .. kind .. ' of ' .. key)
    end
    local ttl = redis.call('PTTL', key)
    if ttl >= 0 then
      table.insert(commands, { 'PEXPIRE', key, string.format('%.0f', ttl) })
    end
  end
end
return commands`

// dump prints a fixture. Each line is a command, whose arguments are quoted as in Go. The command TIME has the time of
// recording, and SQL has a statement for the database. All other commands are for Redis.
func dump(args []string) {
	dial(args[0])
	dbFile = args[1]
	reply := must(rdb.Eval(ctx, dumpScript, nil).Slice())
	clock := reply[0].([]any)
	seconds := must(strconv.ParseInt(clock[0].(string), 10, 64))
	micros := must(strconv.ParseInt(clock[1].(string), 10, 64))
	printCommand("TIME", time.Unix(seconds, micros*1000).UTC().Format(time.RFC3339Nano))
	for _, command := range reply[1:] {
		words := command.([]any)
		printCommand(words[0], words[1:]...)
	}

	db, _ := table()
	defer func() { ok(db.Close()) }()
	rows := must(db.QueryContext(ctx, "SELECT quote(k), quote(f), quote(h), quote(v) FROM t"))
	for rows.Next() {
		var k, f, h, v string
		ok(rows.Scan(&k, &f, &h, &v))
		printCommand("SQL", fmt.Sprintf("INSERT INTO t VALUES (%s, %s, %s, %s)", k, f, h, v))
	}
	ok(rows.Err())
}

func printCommand(name any, args ...any) {
	fmt.Print(name)
	for _, arg := range args {
		fmt.Printf(" %+q", arg)
	}
	fmt.Println()
}
