-- default.lua: run an operation of a plain semaphore that has a default number of permits.
--
-- KEYS     see number.lua
-- ARGV     default: an integer > 0; channel: notified when the default is set; name:
--          'acquire', 'drain', 'add', or 'release', which is 'add' with the default as its
--          ceiling; then the arguments of that operation
--
-- Returns  the reply of the operation. If more than the default were free before an acquire that is granted or
--          refused as a whole, a colon and their number follow
-- Writes   KEYS[1], to the default if it is missing (unless the operation requires that it
--          exists); then what the operation writes
-- Publishes  the default if it was set; then what the operation publishes
-- Repeat   see record.lua. If the record was lost with the data, a repeated release still
--          cannot exceed the ceiling
function operations.with_default(cmd, default, channel, name, ...)
  local free, set = read_free()
  if not free then
    return set
  end
  local n, _, if_exists = ...
  if not set and if_exists ~= '1' then
    free = tonumber(default)
    if name == 'add' and free + tonumber(n) > max_permits then
      return 3
    end
    redis.call('SET', KEYS[1], default)
    publish(cmd, channel, free)
  end
  if name == 'release' then -- never lowers a number that is already above the ceiling
    local accepted = math.max(0, math.min(tonumber(n), tonumber(default) - free))
    return operations.add(cmd, string.format('%.0f', accepted), channel, if_exists)
  end
  local reply = cmd:run(name, ...)
  if name == 'acquire' and type(reply) == 'number' and free > tonumber(default) then
    return string.format('%.0f:%.0f', reply, free)
  end
  return reply
end
