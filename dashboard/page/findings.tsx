// Findings, and the sentences of which they consist.
import { someOf } from "#base/text/some-of.ts";
import { ageText, type Finding, findingsAbout, NETWORKING_KINDS } from "#diagnosis/findings/findings.ts";
import { ROUTE_KINDS } from "#diagnosis/findings/kinds/routes.ts";
import type { Cluster, Service } from "#diagnosis/records/cluster.ts";
import { flowsOf } from "../model/flows.ts";
import { capitalized, withFullStop } from "../model/sentence.ts";
import { CommandLink, WithCode } from "./parts.tsx";
import { linkTo } from "./route.ts";
import { cluster, now } from "./store.ts";

export const Sentence = ({ text }: { text: string }) => (
  <WithCode text={withFullStop(capitalized(text, cluster.peek()))} />
);

/** The trace of a flow that it breaks, or else the page of its object. */
const linkOf = ({ cause, about }: Finding): string => {
  const shown = cluster.peek();
  const flow = cause && shown && flowsOf(shown).find(({ explanation }) => explanation?.cause?.key === cause.key);
  return flow ? linkTo("flows", undefined, { pick: flow.id }) : linkTo(...about);
};

const Title = ({ finding }: { finding: Finding }) => (
  <a href={linkOf(finding)}>
    <WithCode text={capitalized(finding.title, cluster.peek())} />
  </a>
);

const MAX_AFFECTED = 2;

const FindingItem = ({ finding }: { finding: Finding }) => {
  const { kind, text, since, command, remedy, affected = [] } = finding;
  return (
    <div class="finding">
      <i class={`glyph ${kind}`} />
      <Title finding={finding} />
      <p class="small muted">
        <Sentence text={text} /> {remedy && <Sentence text={remedy} />}{" "}
        {since > 0 && <span class="faint whole">For {ageText(finding, now.value)}.</span>}
      </p>
      {affected.length > 1 && <p class="small faint">Affects {someOf(affected, MAX_AFFECTED)}.</p>}
      {command && (
        <p>
          <CommandLink text={command} />
        </p>
      )}
    </div>
  );
};

export const Findings = ({ list }: { list: readonly Finding[] }) =>
  list.map((finding, i) => <FindingItem key={`${finding.code} ${i}`} finding={finding} />);

/** Nothing if there are no findings. */
export const FindingsSection = ({ title, list }: { title?: string; list: readonly Finding[] }) =>
  list.length > 0 && (
    <section>
      {title && <h3>{title}</h3>}
      <Findings list={list} />
    </section>
  );

/** The short form, below a row of a table. */
export const FindingLines = ({ list }: { list: readonly Finding[] }) =>
  list.map((finding, i) => (
    <p key={`${finding.code} ${i}`} class="small muted">
      <span class={finding.kind}>
        <Title finding={finding} />.
      </span>{" "}
      <Sentence text={finding.text} />
    </p>
  ));

/** The findings about the networking of a service. Its row shows its tasks and updates. */
export const findingsAround = (shown: Cluster, { id }: Service): Finding[] =>
  findingsAbout(shown, [id]).filter(({ code }) =>
    [...NETWORKING_KINDS, ...ROUTE_KINDS].some((kind) => kind.code === code),
  );

/** The findings that concern both of two objects, by their ids. */
export const findingsOfBoth = (shown: Cluster, a: string, b: string): Finding[] => {
  const others = findingsAbout(shown, [b]);
  return findingsAbout(shown, [a]).filter(({ code, cause }) =>
    others.some((other) => other.code === code && other.cause?.key === cause?.key),
  );
};

/** Whether its tasks run, and nothing is wrong with its connections. */
export const isAsWanted = (shown: Cluster, service: Service): boolean =>
  service.status === "ok" && !findingsAround(shown, service).some(({ kind }) => kind === "wrong");
