import { versionOf, withObject } from "#engine-api/http/objects.ts";
import { readCluster } from "#engine-api/http/own-cluster.ts";
import { filtersOf, flagOf } from "#engine-api/http/query.ts";
import type { Route } from "#engine-api/http/route.ts";
import { nodeFromDocker, nodeToDocker } from "#engine-api/translate/nodes.ts";
import { apiFilters } from "#specs/filters.ts";

export const nodeRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/nodes",
    isPolled: true,
    // The members of the quorum and their reachability are not in the state.
    keptMs: 1_000,
    async handle({ query }, { control }) {
      // All nodes are accepted members.
      const filters = new Map(filtersOf(query, ["id", "label", "membership", "name", "node.label", "role"]));
      const isPending = filters.get("membership")?.every((value) => value !== "accepted") ?? false;
      filters.delete("membership");
      const { nodes } = await control.listNodes({ filters: apiFilters(filters) });
      const cluster = await readCluster({ control });
      return { body: isPending ? [] : nodes.map((node) => nodeToDocker(node, cluster)) };
    },
  },
  {
    method: "GET",
    path: "/nodes/{id}",
    async handle({ params }, { control }) {
      const { node } = await withObject("node", params.id!, () => control.getNode({ ref: params.id! }));
      return { body: nodeToDocker(node!, await readCluster({ control })) };
    },
  },
  {
    method: "POST",
    path: "/nodes/{id}/update",
    async handle({ params, query, body }, { control }) {
      const request = { id: params.id!, version: versionOf("node", query), spec: nodeFromDocker(await body()) };
      await withObject("node", params.id!, () => control.updateNode(request));
      return { status: 200 };
    },
  },
  {
    method: "DELETE",
    path: "/nodes/{id}",
    async handle({ params, query }, { control }) {
      const request = { ref: params.id!, force: flagOf(query, "force") };
      await withObject("node", params.id!, () => control.removeNode(request));
      return { status: 200 };
    },
  },
];
