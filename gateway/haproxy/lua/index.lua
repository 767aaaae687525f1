-- The routing table, indexed for lookups. A change costs in proportion to the changed item.
--
-- Items have the field names of gateways.proto. Fields with default values are nil.

local patterns = require("patterns")
local uri = require("uri")

local EXACT, REGULAR_EXPRESSION, CHARACTER_PREFIX = 1, 2, 3
local NONE = {}
local PLAIN_FIELDS = {
  backends = true,
  body_bytes_max = true,
  compresses = true,
  matches = true,
  redirect = true,
  redirect_to_https = true,
  streams_requests = true,
  timeout_ms = true,
}

local index = {
  frontends = {}, -- By port, as a string.
  listeners = {}, -- By frontend key and hostname: a sorted list.
  tls_hosts = {}, -- Likewise.
  challenges = {}, -- By hostname and token: a sorted list.
  routes = {}, -- By listener key and hostname: a group of matches.
  fallbacks = {}, -- Likewise.
  backends = {}, -- By key.
  error_pages = {}, -- By namespace.
  settings = NONE,
  rejected = {}, -- The keys of the routes with a regular expression that PCRE2 rejects.
}

local records = {}

-- Return the position of the first entry of a sorted list that is not before `entry`.
local function position(list, entry)
  local low, high = 1, #list + 1
  while low < high do
    local middle = (low + high) // 2
    if list[middle].order < entry.order then
      low = middle + 1
    else
      high = middle
    end
  end
  return low
end

-- Add an entry to the sorted list `lists[name]`, or remove it. No list is ever empty.
local function change_list(lists, name, entry, adding)
  local list = lists[name] or {}
  if adding then
    table.insert(list, position(list, entry), entry)
  else
    table.remove(list, position(list, entry))
  end
  lists[name] = list[1] and list
end

-- Call `change` with the table `parent[name]`, which exists only while it has entries.
local function within(parent, name, change, ...)
  local child = parent[name or ""] or {}
  change(child, ...)
  parent[name or ""] = next(child) and child
end

-- Count the paths of each length, in the list `group[name]`, which is sorted from the longest.
local function count_length(group, name, length, adding)
  local probe = { order = -length, count = 0 }
  local lengths = group[name] or NONE
  local entry = lengths[position(lengths, probe)]
  if not entry or entry.order ~= probe.order then
    entry = probe
    change_list(group, name, entry, true)
  end
  entry.count = entry.count + (adding and 1 or -1)
  if entry.count == 0 then
    change_list(group, name, entry, false)
  end
end

local function change_group(group, match, adding)
  if match.type == REGULAR_EXPRESSION then
    change_list(group, "expressions", match, adding)
  elseif match.type == EXACT then
    within(group, "exact", change_list, match.value, match, adding)
    count_length(group, "exact_lengths", #match.value, adding)
  else
    within(group, "prefixes", change_list, match.value, match, adding)
    count_length(group, "lengths", #match.value, adding)
  end
end

-- Compile the regular expressions of a match, and return whether all are valid.
local function prepare_conditions(match)
  local valid = true
  for _, field in ipairs({ "headers", "query_parameters", "cookies" }) do
    for _, condition in ipairs(match[field] or NONE) do
      match.reads_headers = true
      if condition.type == REGULAR_EXPRESSION then
        condition.regex = patterns.for_value(condition)
        valid = valid and condition.regex ~= nil
      end
    end
  end
  return valid
end

local function prepare_match(match)
  local path = match.path or NONE
  match.type = path.type
  if path.type == REGULAR_EXPRESSION then
    match.regex = patterns.for_path(path)
    return prepare_conditions(match) and match.regex ~= nil
  end
  match.value, match.path = uri.decode(path.value or ""), nil
  match.splits_segments = path.type == CHARACTER_PREFIX or nil
  return prepare_conditions(match)
end

-- Return whether a rule needs nothing that lookup.lua cannot put into its result.
local function is_plain(rule)
  for field in pairs(rule) do
    if not PLAIN_FIELDS[field] then
      return false
    end
  end
  for _, backend in ipairs(rule.backends or NONE) do
    if backend.request_headers or backend.response_headers then
      return false
    end
  end
  return true
end

-- Replace a route's rules by a list of their valid matches.
local function prepare_route(key, route)
  route.key, route.matches = key, {}
  for _, rule in ipairs(route.rules or NONE) do
    rule.plain, rule.route = is_plain(rule), route
    for _, match in ipairs(rule.matches or NONE) do
      match.order = ("%s\1%s\1%09d"):format(match.precedence or "", key, #route.matches)
      match.rule, match.precedence = rule, nil
      if prepare_match(match) then
        table.insert(route.matches, match)
      else
        index.rejected[key] = true
      end
    end
    for _, response in ipairs(rule.path_responses or NONE) do
      response.rule, response.regex = rule, patterns.for_path(response.path)
      if not response.regex then
        index.rejected[key] = true
      end
    end
    for _, override in ipairs(rule.overrides or NONE) do
      if not prepare_conditions(override.match or NONE) then
        index.rejected[key] = true
      end
    end
    local clients = rule.client_authentication or NONE
    if clients.subject then
      clients.regex = patterns.for_value(clients.subject)
      if not clients.regex then
        index.rejected[key] = true
      end
    end
    rule.matches = nil
  end
  route.rules = nil
end

local function change_route(route, adding)
  local by_listener = route.fallback and index.fallbacks or index.routes
  for _, attachment in ipairs(route.attachments or NONE) do
    for _, hostname in ipairs(attachment.hostnames or NONE) do
      for _, match in ipairs(route.matches) do
        within(by_listener, attachment.listener, within, hostname, change_group, match, adding)
      end
    end
  end
end

local function change_sorted(parent, outer, inner, key, item, adding)
  item.key, item.order = key, (item.precedence or "") .. "\1" .. key
  within(parent, outer, change_list, inner or "", item, adding)
end

local function change(record, adding)
  local key, item = record.key, record.value
  if record.kind == "route" then
    change_route(item, adding)
  elseif record.kind == "backend" then
    index.backends[key] = adding and item or nil
  elseif record.kind == "error_pages" then
    index.error_pages[item.namespace or ""] = adding and item or nil
  elseif record.kind == "settings" then
    index.settings = adding and item or NONE
  elseif record.kind == "listener" then
    change_sorted(index.listeners, item.frontend, item.hostname, key, item, adding)
  elseif record.kind == "tls_host" then
    change_sorted(index.tls_hosts, item.frontend, item.hostname, key, item, adding)
  elseif record.kind == "challenge" then
    change_sorted(index.challenges, item.hostname, item.token, key, item, adding)
  elseif record.kind == "frontend" then
    -- A port may pass to another frontend before the first one is removed.
    local port = tostring(item.port)
    item.key = key
    if adding or index.frontends[port] == item then
      index.frontends[port] = adding and item or nil
    end
  end
end

-- Add or replace an item, or remove it if the record has no value.
function index.apply(record)
  local key = record.key
  local old = records[key]
  if old then
    change(old, false)
  end
  index.rejected[key] = nil
  records[key] = record.value and record
  if record.kind == "route" then
    prepare_route(key, record.value)
  elseif record.kind == "backend" and old and old.kind == "backend" then
    -- A backend is starting from its first endpoint until one accepts a connection.
    local starting = old.value.starting or not old.value.servers
    record.value.starting = record.value.holds_requests and starting or nil
    if record.value.split and old.value.split then
      record.value.split.phase = old.value.split.phase -- A reset would distort the shares.
    end
  end
  if record.value then
    change(record, true)
  end
end

return index
