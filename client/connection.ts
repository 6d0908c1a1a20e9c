// What the code in this folder needs of a client: the managers' services, and the time.
import type { ControlDefinition } from "#proto/gen/control.ts";
import type { RpcClient } from "#proto/rpc/client.ts";

export type Control = RpcClient<ControlDefinition>;
