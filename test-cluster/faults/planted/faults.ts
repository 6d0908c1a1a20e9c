// The table of planted faults, and of healthy controls. Model-labelled: each row says what its answer must name.

import { BYSTANDER_ROWS } from "#test-cluster/faults/planted/rows/bystanders.ts";
import { CLIENT_ROWS } from "#test-cluster/faults/planted/rows/client.ts";
import { HEALTHY_ROWS } from "#test-cluster/faults/planted/rows/healthy.ts";
import { KERNEL_ROWS } from "#test-cluster/faults/planted/rows/kernel.ts";
import { NAME_ROWS } from "#test-cluster/faults/planted/rows/names.ts";
import { NODE_ROWS } from "#test-cluster/faults/planted/rows/nodes.ts";
import { PARTIAL_ROWS } from "#test-cluster/faults/planted/rows/partial.ts";
import { PLAN_ROWS } from "#test-cluster/faults/planted/rows/plan.ts";
import { PROGRAM_ROWS } from "#test-cluster/faults/planted/rows/programs.ts";
import { PUBLISHED_ROWS } from "#test-cluster/faults/planted/rows/published.ts";
import { RARE_ROWS } from "#test-cluster/faults/planted/rows/rare.ts";
import { REPORTED_ROWS } from "#test-cluster/faults/planted/rows/reported.ts";
import { ROUTE_ROWS } from "#test-cluster/faults/planted/rows/routes.ts";
import type { Row } from "#test-cluster/faults/planted/rows/row.ts";
import { SERVER_ROWS } from "#test-cluster/faults/planted/rows/server.ts";
import { TLS_ROWS } from "#test-cluster/faults/planted/rows/tls.ts";
import { TRAFFIC_ROWS } from "#test-cluster/faults/planted/rows/traffic.ts";
import { WAY_BACK_ROWS } from "#test-cluster/faults/planted/rows/way-back.ts";
import { WIRE_ROWS } from "#test-cluster/faults/planted/rows/wire.ts";

export const TABLE: Readonly<Record<string, readonly Row[]>> = {
  "the plan": PLAN_ROWS,
  "names and proxies": NAME_ROWS,
  "the client": CLIENT_ROWS,
  "the nodes": NODE_ROWS,
  "between the nodes and beyond": WIRE_ROWS,
  "the way back": WAY_BACK_ROWS,
  "the server": SERVER_ROWS,
  "the kernel's state": KERNEL_ROWS,
  bystanders: BYSTANDER_ROWS,
  "published ports": PUBLISHED_ROWS,
  "healthy controls": HEALTHY_ROWS,
  TLS: TLS_ROWS,
  programs: PROGRAM_ROWS,
  "public reports": REPORTED_ROWS,
  "repeated probes": PARTIAL_ROWS,
  "rare causes": RARE_ROWS,
  routes: ROUTE_ROWS,
  "real traffic": TRAFFIC_ROWS,
};

export const ROWS: readonly Row[] = Object.values(TABLE).flat();
