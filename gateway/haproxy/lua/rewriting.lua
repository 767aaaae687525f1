-- Changes to paths and headers, and redirects.

local patterns = require("patterns")
local uri = require("uri")

local rewriting = { TO_HTTPS = { scheme = "https", status = 308 } }

local DEFAULT_PORTS = { http = 80, https = 443 }
local NONE = {}

local function replace_prefix(replacement, match, request)
  local prefix, raw = match.value or "", request.forwarded_path
  -- Keep the client's encoding of the rest, unless the prefix itself was encoded.
  local rest = raw:sub(#prefix + 1)
  if raw:sub(1, #prefix) ~= prefix or uri.decode(raw) ~= request.path then
    rest = uri.encode(request.path:sub(#prefix + 1))
  end
  return replacement:gsub("/$", "") .. rest
end

local function expand(template, match, request)
  local groups = match.regex and patterns.groups(match.path, request.path) or NONE
  local function fill(text, encode)
    return (text:gsub("%$([1-9])", function(number)
      return encode(groups[tonumber(number) + 1] or "")
    end))
  end
  local path, query = template:match("^([^?]*)(.*)$")
  return fill(path, uri.encode) .. fill(query, uri.encode_component)
end

-- Return the path that a PathChange gives a request.
function rewriting.path(change, match, request)
  change = change or NONE
  local path = change.full_path
    or change.prefix and replace_prefix(change.prefix, match, request)
    or change.template and expand(change.template, match, request)
    or request.forwarded_path
  path = uri.sanitize(path:byte() == 47 and path or "/" .. path)
  -- The rest of "/static../secret" must not climb out of the replacement.
  if (change.prefix or change.template) and uri.decode(path .. "/"):find("/%.%.[/?]") then
    request:reply(400)
  end
  return path
end

-- Return the scheme and the authority to which a RequestRedirect leads.
function rewriting.origin(redirect, request)
  local scheme = redirect.scheme or request.scheme
  local port = redirect.port or DEFAULT_PORTS[redirect.scheme] or request.port
  local authority = redirect.hostname or request.host
  if port and port ~= 0 and port ~= DEFAULT_PORTS[scheme] then
    authority = authority .. ":" .. port
  end
  return uri.sanitize(scheme .. "://" .. authority)
end

-- Return the Location of a RequestRedirect.
function rewriting.location(redirect, match, request)
  if redirect.location then
    return uri.sanitize(redirect.location)
  end
  local path = rewriting.path(redirect.path, match, request)
  local target = redirect.drops_query and path or request:target(path)
  return rewriting.origin(redirect, request) .. uri.sanitize(target)
end

-- Apply HeaderChanges through functions that remove and add a header of `message`.
function rewriting.headers(changes, message, remove, add)
  changes = changes or NONE
  for _, header in ipairs(changes.set or NONE) do
    remove(message, header.name:lower())
    add(message, header.name:lower(), header.value or "")
  end
  for _, header in ipairs(changes.add or NONE) do
    add(message, header.name:lower(), header.value or "")
  end
  for _, name in ipairs(changes.remove or NONE) do
    remove(message, name:lower())
  end
end

return rewriting
