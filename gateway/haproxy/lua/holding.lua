-- Holds the requests for a backend that has no endpoints while its next pod starts.

local index = require("index")
local now = require("clock")
local result = require("result")
local sockets = require("sockets")
local uri = require("uri")

local holding = {}

local REQUESTS_MAX = 1000 -- Per backend.
local WAIT_S = 30
local ABANDONED_S = 2 -- HAProxy ends the coroutine of an aborted request without notice.
local RELEASE_CONNECTIONS = 4
local RELEASE_DOUBLING_S = 0.5

local queues = {} -- By backend key.

local function leave(key, queue, waiter)
  if queue.waiters[waiter] then
    queue.waiters[waiter], queue.count = nil, queue.count - 1
    if queue.count == 0 then
      queues[key] = nil
    end
  end
end

local function drop_abandoned(key, time)
  local queue = queues[key]
  if queue and time >= queue.checked_at + 1 then
    queue.checked_at = time
    for waiter in pairs(queue.waiters) do
      if time > waiter.seen_at + ABANDONED_S then
        leave(key, queue, waiter)
      end
    end
  end
end

-- The agent reads the log in batches, but at once after a new connection.
local function wake_agent()
  sockets.exchange("requests.sock", "\n", function() end)
end

-- Add a waiter to its queue unless it is there. Return the queue, or nil if that is full.
local function join(txn, key, waiter)
  drop_abandoned(key, waiter.seen_at)
  local queue = queues[key]
  if not queue then
    queue = { waiters = {}, count = 0, checked_at = waiter.seen_at }
    queues[key] = queue
    if not index.backends[key].servers then
      txn:Info("hold " .. key)
      core.register_task(wake_agent)
    end
  end
  if not queue.waiters[waiter] then
    if queue.count == REQUESTS_MAX then
      return nil
    end
    queue.waiters[waiter], queue.count = true, queue.count + 1
  end
  return queue
end

-- Try one endpoint of a starting backend. A new pod may be ready before it listens, and HAProxy's
-- own retries are a second apart.
local function probe(backend, time)
  if time < (backend.probe_at or 0) then
    return
  end
  backend.probe_at = time + 1
  local name, address = next(backend.servers, backend.probed)
  backend.probed = next(backend.servers, name) and name
  local socket = core.tcp()
  socket:settimeout(1)
  if socket:connect(address) then
    backend.starting = nil
  end
  socket:close()
  backend.probe_at = now() + 0.01
end

local function must_wait(backend)
  return backend and backend.holds_requests and (backend.starting or not backend.servers)
end

-- Return whether a waiter must go on waiting. A queue is released gradually, because connections
-- that overflow a new pod's listen backlog time out together, and so do their retries.
local function must_stay(txn, key, time)
  local backend, queue = index.backends[key], queues[key]
  if must_wait(backend) then
    return true
  elseif not (queue and backend and backend.servers) then
    return false
  end
  queue.released_at = queue.released_at or time
  local limit = RELEASE_CONNECTIONS * 2 ^ ((time - queue.released_at) / RELEASE_DOUBLING_S)
  local twin = result.compressing_twin(backend.slot)
  return txn.f:be_conn(backend.slot) + (twin and txn.f:be_conn(twin) or 0) >= limit
end

-- Return whether this worker has been replaced by a reload, and gets no more changes.
function holding.is_stopping(txn)
  local stopping = txn.f:stopping()
  return stopping == true or stopping == 1
end

-- Return a backend if it can take a request, after waiting if it holds requests.
function holding.wait_for(txn, key)
  if must_wait(index.backends[key]) then
    local waiter = { seen_at = now() }
    local deadline = waiter.seen_at + WAIT_S
    repeat
      local queue = join(txn, key, waiter)
      if not queue then
        return nil
      elseif index.backends[key].servers and must_wait(index.backends[key]) then
        probe(index.backends[key], waiter.seen_at)
      end
      if must_stay(txn, key, waiter.seen_at) then
        core.msleep(2 + queue.count // 20) -- At most 20,000 wakeups per second.
      end
      waiter.seen_at = now()
    until not must_stay(txn, key, waiter.seen_at)
      or waiter.seen_at >= deadline
      or holding.is_stopping(txn)
    if queues[key] then
      leave(key, queues[key], waiter)
    end
  end
  local backend = index.backends[key]
  return backend and backend.servers and backend
end

-- Return the lines "BACKEND_KEY COUNT" for the waiting requests.
function holding.report()
  local lines, time = {}, now()
  for key, queue in pairs(queues) do
    drop_abandoned(key, time)
    if queue.count > 0 then
      lines[#lines + 1] = uri.encode(key) .. " " .. queue.count
    end
  end
  return lines
end

return holding
