// Beside the map: what is wrong or changes now, or everything about the picked row or flow.
import type { ComponentChildren } from "preact";
import { commandLine } from "#diagnosis/findings/command-line.ts";
import { ageText, type Finding } from "#diagnosis/findings/findings.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { nodeRef } from "#diagnosis/records/cluster.ts";
import { count, short } from "#diagnosis/records/text.ts";
import {
  exchangeText,
  flowId,
  flowNumber,
  flowOrder,
  type MapFlow,
  type MapModel,
  type MapRow,
  OUTSIDE,
  PORTS,
  portText,
  rowName,
} from "../model/map.ts";
import { CommandLink, DifferenceDetails, NetworkLink, networksOf } from "./parts.tsx";
import { here, linkTo } from "./route.ts";
import { findings, now } from "./store.ts";

const FindingItem = ({ finding }: { finding: Finding }) => {
  const { kind, title, text, since, command, about } = finding;
  return (
    <div class="finding">
      <i class={`glyph ${kind}`} />
      <a href={linkTo(...about)}>{title}</a>
      <p class="small muted">
        {text}.{since > 0 && <span class="faint"> For {ageText(finding, now.value)}.</span>}
      </p>
      <p>
        <CommandLink text={command} />
      </p>
    </div>
  );
};

export const Findings = ({ list }: { list: readonly Finding[] }) =>
  list.map((finding, i) => <FindingItem key={`${finding.code} ${i}`} finding={finding} />);

const SQUARES = [
  ["running", "a running task"],
  ["new", "has the new version"],
  ["old", "has the old version"],
  ["starting", "starts"],
  ["failed", "fails"],
  ["unknown", "its node is down"],
  ["completed", "has completed"],
] as const;

const Legend = ({ by }: { by: MapModel["by"] }) => (
  <section>
    <h3>How to read it</h3>
    <div class="legend">
      <svg width={20} height={18} aria-hidden="true">
        <path d="M10 2V14" stroke="var(--net-1)" stroke-width={3} />
        <polygon points="10,18 5,10 15,10" fill="var(--net-1)" />
      </svg>
      <span>
        {by === "node"
          ? "bytes a second between two nodes: thick is busy"
          : "connections a second: thick is busy, the arrow ends at the server"}
      </span>
      <svg width={20} height={6} aria-hidden="true">
        <line x1={0} x2={20} y1={3} y2={3} stroke="var(--net-2)" stroke-width={2} opacity={0.5} />
      </svg>
      <span>a {by} is on this network</span>
      {SQUARES.map(([look, text]) => [<i class={`slot ${look}`} />, <span>{text}</span>])}
    </div>
  </section>
);

/** Why connections are missing on the map. That a node is down is a finding already. */
const Uncounted = ({ cluster: { nodes, records, sources } }: { cluster: Cluster }) => {
  const flows = sources.get("flows");
  const reasons = [
    ...(flows?.at === 0 ? [`There are no arrows yet: ${flows.error}`] : []),
    ...nodes.flatMap(({ id, name, isReady }) => {
      const reason = isReady && records.uncounted.get(id)?.reason;
      return reason ? [`The connections of ${name} are missing: ${reason}`] : [];
    }),
  ];
  return reasons.length === 0 ? null : (
    <section>
      {reasons.map((reason) => (
        <p key={reason} class="small muted">
          {reason.replace(/\.$/, "")}.
        </p>
      ))}
    </section>
  );
};

const Overview = ({ cluster, model }: { cluster: Cluster; model: MapModel }) => (
  <>
    <section>
      <h3>Now</h3>
      <Findings list={findings.value} />
      {findings.value.length === 0 && <p class="muted">Everything is as wanted.</p>}
    </section>
    <Uncounted cluster={cluster} />
    <Legend by={model.by} />
  </>
);

const NetworkName = ({ cluster, flow }: { cluster: Cluster; flow: MapFlow }) => {
  const network = cluster.networks.find(({ id }) => id === flow.network);
  if (network === undefined || flow.network === PORTS)
    return <span class="net n0">{flow.port === 0 ? "ports" : `port ${flow.port}`}</span>;
  return <span class={`net n${network.hue}`}>{`${network.name}${portText(flow)}`}</span>;
};

const FlowTable = ({
  title,
  flows,
  other,
  cluster,
}: {
  title: string;
  flows: readonly MapFlow[];
  other: (flow: MapFlow) => string;
  cluster: Cluster;
}) =>
  flows.length === 0 ? null : (
    <section>
      <table class="talk">
        <thead>
          <tr>
            <th>{title}</th>
            <th>network</th>
            <th class="num">{flows[0]!.isMutual ? "bytes/s" : "conn/s"}</th>
          </tr>
        </thead>
        <tbody>
          {flows.map((flow) => (
            <tr key={flowId(flow)} class={flow.isWrong ? "wrong" : ""}>
              <td>
                <a href={here({ pick: flow.key })}>
                  <b>{rowName(other(flow))}</b>
                </a>
                {flow.isWrong && ` fails${flow.place === "" ? "" : ` on ${flow.place}`}`}
              </td>
              <td>
                <NetworkName cluster={cluster} flow={flow} />
              </td>
              <td class="num">{flow.protocol === "udp" ? "–" : flowNumber(flow)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );

const RowDetails = ({ row, model, cluster }: { row: MapRow; model: MapModel; cluster: Cluster }) => {
  const service = model.by === "service" ? cluster.services.find(({ name }) => name === row.key) : undefined;
  const node = model.by === "node" ? cluster.nodes.find(({ name }) => name === row.key) : undefined;
  const flows = model.flows.toSorted(flowOrder);
  const link = service ? linkTo("services", row.name) : node && linkTo("nodes", row.name);
  return (
    <>
      <section>
        <h1>{link ? <a href={link}>{row.name}</a> : row.name}</h1>
        <p class={row.status === "ok" ? "muted" : row.status}>{row.text}</p>
        {service?.error && <p class="small wrong">{service.error}</p>}
        {node && <p class="muted">{`${node.address} · ${count(node.tasks.length, "task")}`}</p>}
      </section>
      {node?.drift?.differences.map((difference) => (
        <section key={difference.object}>
          <DifferenceDetails difference={difference} />
        </section>
      ))}
      <FlowTable
        title={node ? "peer" : "asks"}
        flows={flows.filter(({ from, to }) => from === row.key || (node && to[0] === row.key))}
        other={({ from, to }) => (from === row.key ? to[0]! : from)}
        cluster={cluster}
      />
      {!node && (
        <FlowTable
          title="is asked by"
          flows={flows.filter(({ to }) => to[0] === row.key)}
          other={({ from }) => from}
          cluster={cluster}
        />
      )}
      {service && (
        <section>
          <h3>networks and virtual IPs</h3>
          {networksOf(cluster, service.networks).map((network) => (
            <div key={network.id} class="pair">
              <NetworkLink network={network} />
              <code>{service.addresses[network.id] ?? "the tasks' own"}</code>
            </div>
          ))}
        </section>
      )}
    </>
  );
};

const Hop = ({
  title,
  kind = "",
  children,
}: {
  title: ComponentChildren;
  kind?: string;
  children?: ComponentChildren;
}) => (
  <li class={kind}>
    <b>{title}</b>
    <span class="muted">{children}</span>
  </li>
);

/** The way from one end to the other, and where it stops. */
const FlowDetails = ({ pick, model, cluster }: { pick: string; model: MapModel; cluster: Cluster }) => {
  const [from = "", to = ""] = pick.split(">");
  const flows = model.flows.filter(({ key }) => key === pick).sort(flowOrder);
  const good = flows.filter(({ isWrong }) => !isWrong);
  const [flow] = flows;
  const wrong = flow?.isWrong ? flow : undefined;
  const network = cluster.networks.find(({ id }) => id === flow?.network);
  const server = cluster.services.find(({ name }) => name === to);
  return (
    <>
      <section>
        <h1>
          {rowName(from)} → {rowName(to)}
        </h1>
        {good.length > 0 && <p class="muted">{exchangeText(good)}</p>}
        {wrong && (
          <p class="wrong">{`${short(wrong.rate)} connections a second fail${wrong.reason === "" ? "" : `: ${wrong.reason}`}`}</p>
        )}
        {flows.length === 0 && <p class="muted">No connections in the last seconds.</p>}
      </section>
      {flow && (
        <section>
          <h3>{wrong ? "Where it stops" : "The way"}</h3>
          <ol class="hops">
            <Hop title={rowName(from)}>{wrong?.place && `on ${wrong.place}`}</Hop>
            <Hop title={network?.name ?? "published ports"}>
              {network &&
                `${network.driver}${network.cipher === "" ? "" : ", encrypted"}, ${network.subnets.join(" ")}`}
            </Hop>
            {wrong && (
              <Hop title="Connections fail here" kind="bad">
                {wrong.reason}
              </Hop>
            )}
            <Hop title={rowName(to)} kind={wrong ? "not" : ""}>
              {[
                flow.port > 0 && `port ${flow.port}`,
                server && `${server.running} of ${count(server.desired, "task")} run`,
              ]
                .filter(Boolean)
                .join(", ")}
            </Hop>
          </ol>
          {from !== OUTSIDE && to !== OUTSIDE && (
            <CommandLink
              text={commandLine`tsctl net why ${nodeRef(cluster, from)} ${nodeRef(cluster, to) + portText(flow)}`}
            />
          )}
        </section>
      )}
    </>
  );
};

export const MapDetails = ({
  cluster,
  model,
  pick,
}: {
  cluster: Cluster;
  model: MapModel;
  pick: string | undefined;
}) => {
  if (pick?.includes(">")) return <FlowDetails {...{ pick, model, cluster }} />;
  const row = model.rows.find(({ key }) => key === pick);
  return row ? <RowDetails {...{ row, model, cluster }} /> : <Overview cluster={cluster} model={model} />;
};
