// Mistakes that the compiler of rules could have. The oracle must find each.
import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";

const RULES = "node-agent/network/policy/rules.ts";
const RANGES = "node-agent/network/policy/port-ranges.ts";

export const MUTANTS: Readonly<Record<string, Edit>> = {
  "the protocol is ignored": { file: RANGES, from: "set.get(protocol)", to: 'set.get("tcp")' },
  "a range lacks its last port": { file: RANGES, from: "last: end - 1", to: "last: end - 2" },
  "audit denies": { file: RULES, from: '? "audit" : denial', to: "? denial : denial" },
  "clients outside are refused": { file: RULES, from: '? "drop" : "refuse"', to: '? "refuse" : "refuse"' },
  "a client loses its identity at a published port": {
    file: "node-agent/network/desired/restricted-ports.ts",
    from: "ports.length === 0 ?",
    to: "ports.length >= 0 ?",
  },
  "a rule names the published port": { file: RULES, from: "server.target", to: "server.port" },
  "a CIDR hides those around it": {
    file: "node-agent/network/policy/consent.ts",
    from: "prefixes.flatMap(around)",
    to: "prefixes.flatMap((one) => around(one).slice(0, 1))",
  },
  "the rules of a former policy stay": {
    file: "node-agent/network/policy/compile.ts",
    from: "sameData(before?.subject, subject) ? before : undefined",
    to: "before",
  },
};
