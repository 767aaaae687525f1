-- Selects the listener and the match for a request, as api/features/gateway/routing/matching.py states it.

local index = require("index")
local patterns = require("patterns")

local find, sub, byte = string.find, string.sub, string.byte
local EXACT, REGULAR_EXPRESSION = 1, 2
local NONE = {}

local matching = {
  NEEDS_HEADERS = 0, -- Returned instead of a match if the request's headers are needed to decide.
}

-- Return the value of the most specific hostname after `cursor` (nil at first) that matches a host,
-- and the cursor with which to continue.
local function next_hostname(by_hostname, host, ingress, cursor)
  if not cursor then
    local value = host ~= "" and by_hostname[host]
    if value then
      return value, 2
    end
    cursor = 2
  end
  while cursor > 0 do
    local dot = find(host, ".", cursor, true)
    if not dot then
      return by_hostname[""], 0
    end
    cursor = ingress and #host + 1 or dot + 1
    local value = by_hostname["*" .. sub(host, dot)]
    if value then
      return value, cursor
    end
  end
end

-- Return the listener or the TLS host of a frontend for a host.
function matching.by_host(items, frontend, host)
  local list = next_hostname(items[frontend.key] or NONE, host, frontend.ingress)
  return list and list[1]
end

local function all_hold(conditions, request, lookup)
  for _, condition in ipairs(conditions or NONE) do
    local actual, expected = lookup(request, condition.name or ""), condition.value or ""
    if not actual then
      return false
    elseif condition.type == REGULAR_EXPRESSION then
      if not (condition.regex and condition.regex:exec(actual)) then
        return false
      end
    elseif (condition.type == EXACT and actual or sub(actual, 1, #expected)) ~= expected then
      return false
    end
  end
  return true
end

-- Return whether a request satisfies the conditions on headers, query parameters and cookies.
function matching.conditions_hold(match, request)
  return all_hold(match.headers, request, request.header)
    and all_hold(match.query_parameters, request, request.parameter)
    and all_hold(match.cookies, request, request.cookie)
end

local function try(match, method, request)
  if match.method and match.method ~= method then
    return nil
  elseif not match.reads_headers then
    return match
  elseif not request then
    return matching.NEEDS_HEADERS
  end
  return matching.conditions_hold(match, request) and match
end

local function search_group(group, path, method, request)
  local list = group.exact and group.exact[path] or NONE
  for i = 1, #list do
    local result = try(list[i], method, request)
    if result then
      return result
    end
  end
  list = group.expressions or NONE
  for i = 1, #list do
    local matches = patterns.path_matches(list[i].regex, path)
    -- Going on to a later rule could bypass this one's authentication.
    local result = matches == nil and 400 or matches and try(list[i], method, request)
    if result then
      return result
    end
  end
  local lengths = group.lengths or NONE
  for i = 1, #lengths do
    local length = -lengths[i].order
    list = length <= #path and group.prefixes[sub(path, 1, length)]
    if list then
      local whole_segments = length == #path or byte(path, length + 1) == 47
      for j = 1, #list do
        local result = (whole_segments or list[j].splits_segments) and try(list[j], method, request)
        if result then
          return result
        end
      end
    end
  end
end

-- Return how many leading bytes of any path determine the result of `search_group`.
local function reach(group)
  if group.expressions then
    return math.maxinteger
  end
  local prefix = group.lengths and -group.lengths[1].order or 0
  return math.max(prefix, group.exact_lengths and -group.exact_lengths[1].order or 0) + 1
end

local function search(groups, first_only, ingress, host, path, method, request)
  local group, cursor = next_hostname(groups or NONE, host, ingress)
  local bytes_read = 1
  while group do
    local result = search_group(group, path, method, request)
    bytes_read = math.max(bytes_read, reach(group))
    if result or first_only then
      return result, bytes_read
    end
    group, cursor = next_hostname(groups, host, ingress, cursor)
  end
  return nil, bytes_read
end

-- Return the match for a request, or else the status to respond with. Without `request`, which
-- gives access to the headers, the result may be NEEDS_HEADERS. With a match comes the number of
-- leading bytes of the path that determine it.
function matching.select(frontend, server_name, host, path, method, request)
  local listener = matching.by_host(index.listeners, frontend, host)
  if not listener then
    return 404
  end
  local ingress = frontend.ingress
  if frontend.tls and not ingress and server_name ~= host then
    if matching.by_host(index.listeners, frontend, server_name:lower()) ~= listener then
      return 421
    end
  end
  local routes, fallbacks = index.routes[listener.key], index.fallbacks[listener.key]
  local result, bytes_read = search(routes, ingress, ingress, host, path, method, request)
  if result then
    return result, bytes_read
  end
  local fallback, fallback_bytes = search(fallbacks, false, ingress, host, path, method, request)
  return fallback or 404, math.max(bytes_read, fallback_bytes)
end

return matching
