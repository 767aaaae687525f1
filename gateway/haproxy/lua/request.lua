-- A request in the action `serve`: access to its parts, and the gateway's own responses.

local pages = require("pages")
local result = require("result")
local uri = require("uri")

local Request = {}
Request.__index = Request

local GRPC_STATUSES = { [400] = 13, [401] = 16, [403] = 7, [404] = 12, [413] = 8, [429] = 8 }
local GRPC_UNAVAILABLE = 14

-- `fields` comes from `lookup.parse`.
function Request.new(txn, fields)
  fields.txn, fields.headers, fields.query = txn, txn.http:req_get_headers(), txn.f:query()
  return setmetatable(fields, Request)
end

-- Return the values of a header, joined. HAProxy numbers them from 0.
function Request:header(name, separator)
  local values = self.headers[name]
  return values and table.concat(values, separator or ",", 0, #values)
end

function Request:parameter(name)
  self.parameters = self.parameters or uri.parameters(self.query or "")
  return self.parameters[name]
end

function Request:cookie(name)
  for cookie in (self:header("cookie", ";") or ""):gmatch("[^;%s][^;]*") do
    local cookie_name, value = cookie:match("^(.*%S)"):match("^([^=]*)=?(.*)$")
    if cookie_name == name then
      return value
    end
  end
end

function Request:is_grpc()
  return (self:header("content-type") or ""):find("^application/grpc") ~= nil
end

-- Return a path, by default the request's own, followed by the request's query.
function Request:target(path)
  path = path or self.forwarded_path
  if not self.query or self.query == "" then
    return path
  end
  return path .. (path:find("?", 1, true) and "&" or "?") .. self.query
end

-- Record where the request goes, for haproxy.cfg. `target` identifies the route and the Service.
function Request:set_route(slot, target)
  self.txn:set_var("txn.route", result.format(self, slot, target))
end

-- Send a response. `headers` has a list of values for each name. This does not return.
function Request:reply(status, headers, body)
  headers = headers or {}
  for name, values in pairs(self.cors_headers or {}) do
    headers[name] = values
  end
  for _, cookie in ipairs(self.auth_cookies or {}) do
    headers["set-cookie"] = headers["set-cookie"] or {}
    table.insert(headers["set-cookie"], cookie)
  end
  if status >= 400 and self:is_grpc() then
    headers["content-type"] = { "application/grpc" }
    headers["grpc-status"] = { tostring(GRPC_STATUSES[status] or GRPC_UNAVAILABLE) }
    headers["grpc-message"] = { pages.REASONS[status] or tostring(status) }
  elseif body then
    headers["content-type"] = { "text/plain" }
  elseif pages.REASONS[status] then
    return pages.send(self.txn, status, headers)
  end
  self.txn:done({ status = status, reason = pages.REASONS[status], headers = headers, body = body })
end

return Request
