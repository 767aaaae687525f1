-- Chooses among the weighted backends of a rule or TLS host, and among a backend's groups.

local index = require("index")
local matching = require("matching")

local balancing = {}

local GOLDEN_RATIO = 0.6180339887498949
local NONE = {}

-- Return the next of an owner's numbers from 0 to 1. Steps of the golden ratio spread them evenly,
-- even over a few requests.
function balancing.next_phase(owner)
  owner.phase = ((owner.phase or 0) + GOLDEN_RATIO) % 1
  return owner.phase
end

-- Return one of `owner.backends`, or nil if none has a weight.
function balancing.by_weight(owner)
  local backends = owner.backends or NONE
  if not backends[2] then
    return backends[1] and backends[1].weight and backends[1]
  end
  local total = 0
  for i = 1, #backends do
    total = total + (backends[i].weight or 0)
  end
  local point = balancing.next_phase(owner) * total
  for i = 1, #backends do
    point = point - (backends[i].weight or 0)
    if point < 0 then
      return backends[i]
    end
  end
end

-- Return the group of a split backend that has a server, unless that group gets no requests.
local function group_of(backend, server)
  for _, group in ipairs(backend.split.backends) do
    if group.weight and group.servers[server] then
      return group
    end
  end
end

-- Return the slot for a request to a backend. `server` is the one that its cookie names, if any.
function balancing.slot(backend, server)
  if not backend.split then
    return backend.slot
  end
  local group = server and group_of(backend, server) or balancing.by_weight(backend.split)
  return (group or backend).slot
end

local function has_server(weighted, server)
  local backend = weighted and server and index.backends[weighted.key]
  if backend and backend.split then
    return group_of(backend, server) ~= nil
  end
  return backend and backend.servers and backend.servers[server] ~= nil
end

-- Give back a turn that `by_weight` drew but the caller could not use. The rule's next `choose`
-- takes it, for whichever request: dropping the turn would distort the shares. Only for plain
-- rules, whose choice does not depend on the request.
function balancing.put_back(rule, weighted)
  rule.unused_turn = weighted
end

-- Return the backend for a request, and the server that its affinity cookie names, if that exists.
function balancing.choose(rule, request)
  local unused_turn = rule.unused_turn
  if unused_turn then
    rule.unused_turn = nil
    return unused_turn
  end
  local server = rule.affinity and request:cookie(rule.affinity.name)
  local backends = rule.backends or NONE
  for _, override in ipairs(rule.overrides or NONE) do
    local match = override.match or NONE
    local method = match.method or request.method
    if method == request.method and matching.conditions_hold(match, request) then
      local weighted = backends[(override.backend or 0) + 1]
      return weighted, has_server(weighted, server) and server
    end
  end
  for _, weighted in ipairs(server and backends or NONE) do
    if weighted.weight and has_server(weighted, server) then
      return weighted, server
    end
  end
  return balancing.by_weight(rule)
end

return balancing
