-- perform.lua: the end of every script that starts with record.lua. It runs the
-- operations of a command in order and records their results.
--
-- KEYS     see record.lua
-- ARGV[3…] for each operation: its deadline, in ms of the server's clock; the number of
--          its arguments; 'essential' if it runs even when Redis is out of memory, which counts
--          as an argument; its name; its arguments
--
-- Returns  'now seq results': one result per operation, separated by spaces. A result
--          is an integer, optionally with a colon and details;
--          'type', 'value' or that of partial, see record.lua; or 'late' or 'full' (out of
--          memory): the operation didn't run, and no duplicate will run it. If memory
--          is full and no operation is essential, the script fails without a write
-- Writes   KEYS[2], and what the operations write      Publishes  what they publish
-- Repeat   see record.lua

-- cmd is the first argument of every operation. In it, they can leave something for the later operations of the command.
local cmd = {
  run = function(self, name, ...)
    if not operations[name] then
      load_rare_operations()
    end
    return operations[name](self, ...)
  end,
}
local results, at = { ARGV[1] }, 3
while ARGV[at] do
  local last = at + 2 + ARGV[at + 1]
  local result = 'late'
  local is_essential = ARGV[at + 2] == 'essential'
  if memory_is_full and is_essential then
    -- After a write that needs no memory, Redis allows all other writes of the script. A late
    -- operation needs that too: its result must be recorded, so that the client sends it again.
    redis.call('PEXPIRE', record, ARGV[2])
  end
  if memory_is_full and not is_essential then
    result = 'full'
  elseif now < ARGV[at] + 0 then
    result = cmd:run(unpack(ARGV, at + (is_essential and 3 or 2), last))
    if type(result) == 'number' then
      result = format_int(result)
    end
  end
  results[#results + 1] = result
  at = last + 1
end
results = table.concat(results, ' ')
redis.call('SET', record, results, 'PX', ARGV[2])
return now_text .. ' ' .. results
