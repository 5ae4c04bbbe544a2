-- ticket.lua: a ticket in the queue of clients, and its text. It is the first part of the module that queue.lua ends.
--
-- KEYS     none
-- ARGV     none
--
-- Returns  nothing: this file only defines functions, which don't call Redis
-- Repeat   see queue.lua
local outsiders = '*'         -- the ID of their ticket
local max_grace = 3000        -- so that one client with a stalled link can't hold the others up for longer
local huge = 1125899906842624 -- 2^50: above every time and every regular score

-- parse_ticket returns a ticket, or nil. Times are in ms.
--
--   want, demand      its smallest request (of a limiter, the first), and the sum of its requests
--   useful            until when one of its callers could finish its work; 0 once it has been passed over
--   expires           when it is dead, unless it is refreshed
--   grace             how long its client needs to take an offer
--   own, shared       1 if its client is known to be subscribed to its own channel, or to the shared one
--   offer, offer_end  how many permits are left to it, and until when
local function parse_ticket(id, text)
  local want, demand, useful, expires, grace, own, shared, offer, offer_end =
    string.match(text or '', '^(%d+),(%d+),(%d+),(%d+),(%d+),([01]),([01]),(%d+),(%d+)$')
  return want and {
    id = id, want = math.max(tonumber(want), 1), demand = math.max(tonumber(demand), tonumber(want), 1),
    useful = tonumber(useful), expires = tonumber(expires), grace = math.min(tonumber(grace), max_grace),
    own = tonumber(own), shared = tonumber(shared), offer = tonumber(offer), offer_end = tonumber(offer_end),
  }
end

local function format_ticket(t)
  return string.format('%.0f,%.0f,%.0f,%.0f,%.0f,%.0f,%.0f,%.0f,%.0f',
    t.want, t.demand, t.useful, t.expires, t.grace, t.own, t.shared, t.offer, t.offer_end)
end

-- is_dead reports whether a ticket has expired, or its offer has lapsed. An offer also lapses if the clock is set back.
local function is_dead(t, now)
  return t.expires <= now or t.offer > 0 and (t.offer_end <= now or t.offer_end > now + t.grace)
end
