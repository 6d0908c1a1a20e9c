// Holds the requests for a pool while its only tasks are being replaced. They wait before a server is chosen, so none has been
// sent yet. The agent adds a pool to the map "held" before it disables the last server, and removes it after enabling the next one.
import { PROXY_HEADERS } from "#proto/model/route.ts";
import { found, inFolder, mapPath } from "./syntax.ts";

/** For each pool of a node. gRPC is counted apart. Further and longer requests get 503. */
export const HOLD = { requests: 1_000, seconds: 60 } as const;
const POLL_MS = 50;

export const HOLD_FILE = "hold.lua";

/**
 * HAProxy has no event for a change of a map, so the action runs again and again. A script that sleeps would log an alert for
 * each client that leaves.
 */
export const HOLD_SCRIPT: string = `
local held = Map.new("${mapPath("held")}", Map._str)

core.register_action("hold", { "http-req", "tcp-req" }, function(txn)
  local now = txn.f:date(0, "ms")
  local since = txn:get_var("txn.held_since") or now
  local is_over = math.abs(now - since) >= ${HOLD.seconds * 1_000}
  -- A full buffer can't receive either.
  local has_client_left = not txn.req:may_recv() and txn.req:input() < ${PROXY_HEADERS.bytes - 2_048}
  if is_over or has_client_left or not held:lookup(txn:get_var("txn.backend")) then return act.CONTINUE end
  txn:set_var("txn.held_since", since)
  act.wake_time(${POLL_MS})
  return act.YIELD
end)
`;

export const LOAD_HOLD: string = `lua-load-per-thread ${inFolder(HOLD_FILE)}`;

const IS_HELD = `${found(`var(txn.backend),map_str(${mapPath("held")})`)} { be_conn le ${HOLD.requests} }`;

/** For a backend, before its other rules. */
export const HOLD_REQUESTS: string = `http-request lua.hold if ${IS_HELD}`;

/** The same for TLS that is passed through. */
export const HOLD_CONNECTIONS: string = `tcp-request inspect-delay ${HOLD.seconds + 5}s
  tcp-request content lua.hold if ${IS_HELD}`;
