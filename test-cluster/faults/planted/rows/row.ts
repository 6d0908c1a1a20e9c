// The form of a row, and the paths and changes that several groups of rows use.
import type { Diagnosis } from "#diagnosis/paths/model/diagnosis.ts";
import { app, type Change, network, script, server, sysctl } from "#test-cluster/faults/planted/changes.ts";
import { OUTSIDE } from "#test-cluster/faults/planted/site.ts";

export type Row = {
  readonly name: string;
  /** The arguments of `net why`. */
  readonly path: string;
  readonly changes: readonly Change[];
  /** The code and place of the cause, in the words of `answerOf`. */
  readonly answer: string;
  /** What the text and the remedy must name on a real cluster, such as the rule. */
  readonly names: readonly RegExp[];
  /** `make test` runs it too. */
  readonly isQuick?: true;
  /** A script in the client that replaces the HTTP requests. Empty if the client can't run one. */
  readonly request?: string;
};

/** The answer for a healthy control. */
export const WORKS = "works";

/** Begins the answer for a path that works, although real requests may fail. */
export const WARNING = "warning at";

/** Such as "works", "warning at answer", "not_listening in web.1", "mtu between node1 and node2" or "no cause at outside". */
export const answerOf = ({ reached, cause, steps }: Diagnosis): string => {
  const warned = steps.find(({ warning }) => warning);
  if (reached) return warned ? `${WARNING} ${warned.check}` : WORKS;
  if (cause === undefined) return `no cause at ${steps.at(-1)!.check}`;
  const { node, task, peerNode } = cause.place;
  if (task) return `${cause.code} in ${task}`;
  if (peerNode) return `${cause.code} between ${[node, peerNode].sort().join(" and ")}`;
  return node ? `${cause.code} on ${node}` : cause.code;
};

/** Nothing for a healthy control. */
export type Expected = [] | [answer: string, ...names: RegExp[]];

export const row = (name: string, path: string, changes: readonly Change[], ...expected: Expected): Row => {
  const [answer = WORKS, ...names] = expected;
  return { name, path, changes, answer, names };
};
export const quick = (name: string, path: string, changes: readonly Change[], ...expected: Expected): Row => ({
  ...row(name, path, changes, ...expected),
  isQuick: true,
});
export const using = (request: string, plain: Row): Row => ({ ...plain, request });

export const CLIENT = "n_client.1";
export const SERVER = "n_web.1";
export const TO_WEB = `${CLIENT} web:80`;
export const TO_POOL = `${CLIENT} pool:80`;
export const TO_SRV = `${CLIENT} srv:80`;
export const TO_OUTSIDE = `${CLIENT} ${OUTSIDE.server}:80`;
export const TO_SHOP = `${CLIENT} shop.example:80`;
export const PUBLISHED = `outside:${OUTSIDE.client} node1:8080`;
export const IN_CLIENT = /n_client\.1/;
export const IN_SERVER = /n_web\.1/;
export const IN_LAB = "--network lab";
export const LAB_PAIR = [app(IN_LAB), server(undefined, `--node node2 ${IN_LAB}`)];
export const LOCAL_PAIR = [app(IN_LAB), server(undefined, `--node node1 ${IN_LAB}`)];
export const FIXED = "10.77.0.200";
export const ONLY_IPV6 = network("-d overlay --ipv6 --ipv4=false");
export const DATAGRAM = "echo hi | socat -t 0.5 - UDP:web:80 | grep -q .";
export const socat = (listen: string): string =>
  `exec socat ${listen},fork,reuseaddr SYSTEM:'read line; echo HTTP/1.0 200 OK; echo'`;
export const DEAD_LINK = (node: string): Change =>
  script(
    node,
    "ip link add vpn0 up type veth peer vpn1; ip link set vpn1 up; ip link set vpn0 arp off",
    "ip link del vpn0",
  );
/** A server that answers after 3 s, behind a translation on node1 that lasts for `timeout` idle seconds. */
export const slowAnswer = (name: string, timeout: number, ...expected: Expected): Row =>
  using(
    "curl -fs -m 5 http://127.0.0.1:9000/",
    row(
      name,
      "node1 http://127.0.0.1:9000/",
      [
        server(
          "exec socat TCP-LISTEN:80,fork,reuseaddr SYSTEM:'read line; sleep 3; echo HTTP/1.0 200 OK; echo'",
          "--node node1 -p 9000:80",
        ),
        sysctl("node1", "net.netfilter.nf_conntrack_tcp_timeout_established", String(timeout)),
      ],
      ...expected,
    ),
  );
