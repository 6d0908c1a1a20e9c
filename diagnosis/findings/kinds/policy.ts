// What network policies deny. It may be intended or a missing rule, so it is only advice. Also what they can't deny.
import { count } from "#diagnosis/records/text.ts";
import { commandLine } from "../command-line.ts";
import { nameOf } from "../ends.ts";
import { declareKind, groupsOf, type Kind, merged } from "../kind.ts";

const declare = (code: string, isAudited: boolean, verb: string, reason: string): Kind =>
  declareKind({
    code,
    severity: "advice",
    example: { from: "web", reason, line: "Run `tsctl service update --allow-from-add web,port=5432 db`", others: 0 },
    title: ({ from }) => `A network policy ${verb} connections of ${from}`,
    text: ({ reason, line, others }) =>
      `${reason}${others > 0 ? `, like ${count(others, "other flow")}` : ""}. If it is needed: ${line}`,
    remedy: ({ from }) => commandLine`tsctl net flows --failed --from ${from}`,
    find: (cluster) =>
      [...cluster.records.flow.values()].flatMap(({ from, to, policy }) => {
        // Strangers try published ports all the time.
        if (policy?.isAudited !== isAudited || from === "") return [];
        const args = { from: nameOf(cluster, from), reason: policy.reason, line: policy.remedy, others: 0 };
        return { args, since: 0, about: ["map"], concerns: [from, to] };
      }),
    join: (faults) => groupsOf(faults, ({ from }) => from).map((same) => merged(same, { others: same.length - 1 })),
  });

const example = (verb: string): string => `web to db on port 5432/tcp ${verb} denied by the policy of db (allow_from)`;

const policyIncomplete = declareKind({
  code: "policy_incomplete",
  severity: "wrong",
  example: { name: "scanner", isService: true as boolean },
  title: ({ name }) => `${name} can send past its allow_to`,
  text: () =>
    "It got this policy or its macvlan or ipvlan network while it ran, and keeps its packet sockets until it is restarted",
  remedy: ({ name, isService }) =>
    isService ? commandLine`tsctl service update --force ${name}` : commandLine`tsctl restart ${name}`,
  find: (cluster) =>
    cluster.nodes
      .flatMap(({ tasks, drift }) => tasks.filter(({ id }) => drift?.unfiltered?.includes(id)))
      .map(({ id, service }) => {
        const args = { name: nameOf(cluster, service || id), isService: service !== "" };
        return { args, since: 0, about: ["map"], concerns: [service || id] };
      }),
  join: (faults) => groupsOf(faults, ({ name }) => name).map((same) => merged(same, {})),
});

export const POLICY_KINDS: readonly Kind[] = [
  policyIncomplete,
  declare("connections_denied", false, "denies", example("is")),
  declare("connections_audited", true, "would deny", example("passes in mode audit, but would be")),
];
