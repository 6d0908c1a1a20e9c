// A test for the compiler, which does not check test files: wrong keys of the node view must not compile.
import type { View } from "#node-agent/cluster/session/view.ts";
import { fullKey, publishKey, serviceKey } from "#proto/node-view/keys.ts";

export const lookUps = ({ items, published }: View): unknown[] => [
  published.get(fullKey("network", publishKey("service"))),
  // @ts-expect-error spelled by hand
  published.get("publish/network/service"),
  // @ts-expect-error spelled by hand
  items.get("task/id"),
  // @ts-expect-error without the network
  published.get(publishKey("service")),
  // @ts-expect-error of another kind
  published.get(fullKey("network", serviceKey("service"))),
];
