-- Sends copies of requests to mirrors, from background tasks that no request waits for.
--
-- A copy is queued once its body is complete. One that would exceed a limit is dropped. Each
-- thread has its own queues and limits.

local now = require("clock")
local sockets = require("sockets")

local copies = {}

local BODY_BYTES_MAX = 1 << 20
local QUEUE_BYTES_MAX = 8 << 20 -- Per mirror, as are the next two.
local QUEUE_LENGTH_MAX = 1000
local QUEUE_TASKS_MAX = 32
local BYTES_MAX = 32 << 20
local TASKS_MAX = 256
local IDLE_S = 10 -- HAProxy 2.6 may leak a reference for each task, so tasks are reused.
local WAIT_S_MAX = 30 -- Well before a slot can pass to another Service.
local RESPONSE_S_MAX = 10
local PART_BYTES = 4096
local NOT_COPIED = {
  ["connection"] = true,
  ["content-length"] = true,
  ["expect"] = true,
  ["transfer-encoding"] = true,
  ["x-holdfast-slot"] = true,
}

local queues = {} -- By slot.
local collected = {} -- By slot: the bytes of the bodies that are still arriving.
local starting = {} -- A queue for each task that has yet to run. Tasks take no arguments.
local bytes, tasks = 0, 0

-- Closing the socket before the response has ended would cancel the copy.
local function discard_response(socket)
  local ends_at, count = now() + RESPONSE_S_MAX, 0
  while count < BODY_BYTES_MAX and now() < ends_at and socket:receive(PART_BYTES) do
    count = count + PART_BYTES
  end
end

local function send(slot, copy)
  if now() < copy.started_at + WAIT_S_MAX then
    local rest = "x-holdfast-slot: %s\r\ncontent-length: %d\r\nconnection: close\r\n\r\n"
    local text = copy.head .. rest:format(slot, #copy.body) .. copy.body
    sockets.exchange("mirrors.sock", text, discard_response)
  end
end

local function work()
  local queue, used_at = table.remove(starting), now()
  while queue[1] or now() < used_at + IDLE_S do
    local copy = table.remove(queue, 1)
    if copy then
      queue.busy = queue.busy + 1
      pcall(send, queue.slot, copy)
      queue.busy, used_at = queue.busy - 1, now()
      queue.bytes, bytes = queue.bytes - copy.bytes, bytes - copy.bytes
    else
      core.msleep(10 + tasks // 4)
    end
  end
  queue.tasks, tasks = queue.tasks - 1, tasks - 1
  if queue.tasks == 0 then
    queues[queue.slot] = nil
  end
end

local function enqueue(slot, copy)
  local queue = queues[slot] or { slot = slot, bytes = 0, tasks = 0, busy = 0 }
  local fits = queue.bytes + copy.bytes <= QUEUE_BYTES_MAX and bytes + copy.bytes <= BYTES_MAX
  if not fits or #queue >= QUEUE_LENGTH_MAX then
    return
  end
  if #queue + queue.busy >= queue.tasks and queue.tasks < QUEUE_TASKS_MAX and tasks < TASKS_MAX then
    queues[slot], starting[#starting + 1] = queue, queue
    queue.tasks, tasks = queue.tasks + 1, tasks + 1
    core.register_task(work)
  end
  if queue.tasks > 0 then
    queue[#queue + 1] = copy
    queue.bytes, bytes = queue.bytes + copy.bytes, bytes + copy.bytes
  end
end

local function head_of(txn, message, private_names)
  local headers = message:get_headers()
  for name in private_names:gmatch("%S+") do
    headers[name] = nil
  end
  local lines = { txn.sf:method() .. " " .. txn.sf:pathq() .. " HTTP/1.1" }
  for name, values in pairs(headers) do
    for i = 0, NOT_COPIED[name] and -1 or #values do
      lines[#lines + 1] = name .. ": " .. values[i]
    end
  end
  return table.concat(lines, "\r\n") .. "\r\n"
end

-- A filter that collects a request while it is forwarded.
local Copier = { id = "request copier", flags = filter.FLT_CFG_FL_HTX }
Copier.__index = Copier
copies.Copier = Copier

function Copier.new()
  return setmetatable({ parts = {}, bytes = 0, started_at = now() }, Copier)
end

-- Count bytes against the limits of the body, its mirrors and the thread. Return whether they fit.
function Copier:charge(count)
  self.bytes, bytes = self.bytes + count, bytes + count
  local fits = self.bytes <= BODY_BYTES_MAX and bytes <= BYTES_MAX
  for slot in (self.slots or ""):gmatch("%S+") do
    local total = (collected[slot] or 0) + count
    collected[slot], fits = total > 0 and total or nil, fits and total <= QUEUE_BYTES_MAX
  end
  return fits
end

function Copier:release()
  self:charge(-self.bytes)
  self.parts = nil
end

Copier.end_analyze = Copier.release

function Copier:http_headers(txn, message)
  if not message:is_resp() then
    local slots, private_names = txn:get_var("txn.mirrors"):match("^([^|]*)|(.*)$")
    self.slots, self.head = slots, head_of(txn, message, private_names)
    filter.register_data_filter(self, message.channel)
  end
end

function Copier:http_payload(_, message)
  local part = self.parts and message:body() or ""
  if part ~= "" then
    table.insert(self.parts, part)
    if not self:charge(#part) then
      self:release()
    end
  end
end

function Copier:http_end(_, message)
  if self.parts and not message:is_resp() then
    local copy = { head = self.head, body = table.concat(self.parts), started_at = self.started_at }
    copy.bytes = #copy.head + #copy.body
    self:release()
    for slot in self.slots:gmatch("%S+") do
      enqueue(slot, copy)
    end
  end
end

return copies
