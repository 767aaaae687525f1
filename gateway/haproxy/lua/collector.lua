-- A filter that keeps a body in memory until it is complete, so that a slow client occupies no
-- worker of a pod. The next stage gets the headers at once, and waits for the body's first byte.
--
-- The body's last byte stays in the buffer until the others are sent, because HAProxy calls a filter
-- only while there is data.

local BYTES_MAX = 64 << 20 -- Of this thread's bodies.
local PART_BYTES = 4000 -- Less than what HAProxy keeps free in a buffer.
local PAUSE_MS_MAX = 50
local NEVER_MS = 2000000000

local collected_bytes = 0

local Collector = { id = "body collector", flags = filter.FLT_CFG_FL_HTX }
Collector.__index = Collector

function Collector.new()
  return setmetatable({ parts = {}, first = 1, last = 0, bytes = 0 }, Collector)
end

function Collector:start_analyze(_, channel)
  if not channel:is_resp() then
    filter.register_data_filter(self, channel)
  end
end

function Collector:count(bytes)
  self.bytes, collected_bytes = self.bytes + bytes, collected_bytes + bytes
end

-- Move up to `length` bytes from the buffer to the end of the queue.
function Collector:take(message, length)
  local part = length > 0 and message:body(0, math.min(length, PART_BYTES)) or ""
  if part ~= "" then
    message:remove(0, #part)
    self:count(#part)
    local previous = self.parts[self.last]
    if previous and #previous + #part <= 1024 then -- Tiny parts would take more than they count.
      self.parts[self.last] = previous .. part
    else
      self.last = self.last + 1
      self.parts[self.last] = part
    end
    self:take(message, length - #part)
  end
end

-- Put the start of the queue back into the buffer. Return how many bytes may be forwarded.
function Collector:give(message)
  local bytes = 0
  while self.parts[self.first] and message:insert(self.parts[self.first], bytes) > 0 do
    bytes = bytes + #self.parts[self.first]
    self.parts[self.first], self.first = nil, self.first + 1
  end
  self:count(-bytes)
  return bytes
end

-- HAProxy does not call this when output has been written, so it asks to be woken.
-- With a wake time of 0, HAProxy would loop for ever.
function Collector:http_payload(_, message)
  if not (self.is_forwarding and self.bytes == 0) then
    if message:output() > 0 then
      self.pause_ms = math.min((self.pause_ms or 0) + 1, PAUSE_MS_MAX)
      filter.wake_time(self.pause_ms)
      return 0
    end
    self.pause_ms = nil
    self.is_forwarding = self.is_forwarding or message:eom() or collected_bytes > BYTES_MAX
    -- Even then this takes, to make room. It gives back more, because input never fills a buffer.
    self:take(message, message:input() - 1)
  end
  local bytes = self.is_forwarding and self:give(message) or 0
  filter.wake_time(self.is_forwarding and self.bytes > 0 and 1 or NEVER_MS)
  return self.is_forwarding and self.bytes == 0 and message:input() or bytes
end

function Collector:end_analyze(_, channel)
  if not channel:is_resp() then
    self:count(-self.bytes)
    self.parts = {}
    filter.wake_time(NEVER_MS)
    collectgarbage("step", self.last * PART_BYTES >> 9)
  end
end

return Collector
