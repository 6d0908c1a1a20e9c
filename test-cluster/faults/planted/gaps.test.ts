// Replays recorded cases in which one kind of measurement fails or shows nothing.
import { expect } from "chai";
import { ProbeKind } from "#proto/gen/control.ts";
import { ROWS } from "#test-cluster/faults/planted/faults.ts";
import { readRecording } from "#test-cluster/faults/planted/replay/recording.ts";
import { replay } from "#test-cluster/faults/planted/replay/replay.ts";

const PASSING = "fragments that pass";
const DROPPED = "fragments of answers that the client drops";
const NEVER_ANSWERS = "fragments for a server that never answers";
const TCP = "a strict firewall that admits the port";
const INCOMPLETE = "but not all was examined";

const isLarge = (series) => series?.carrier === "udp" && series.bytes > 0;

const why = async (name, ...edits) => {
  const recording = readRecording(name);
  for (const edit of edits) edit(recording);
  const { path } = ROWS.find((row) => row.name === name);
  const silence = ({ series }) =>
    recording.isSilent && isLarge(series)
      ? { outcome: "timeout", series: { rttUs: Array(series.count).fill(0) } }
      : undefined;
  return (await replay(path, recording, silence)).diagnosis;
};

const failing = (isChosen) => (recording) => {
  recording.calls = recording.calls.filter(({ method, request }) => method !== "probe" || !isChosen(request));
};

const tracesOf = ({ calls }, flows) =>
  calls.filter(({ method, request }) => method === "trace" && request.flows === flows);

/** The server takes in the datagrams of the round with this count, and of later ones, but does not answer them. */
const silentFrom = (count) => (recording) => {
  recording.isSilent = true;
  failing(({ series }) => isLarge(series) && series.count >= count)(recording);
  for (const { message } of [2 * count, 6]
    .flatMap((flows) => tracesOf(recording, flows))
    .flatMap((call) => call.replies))
    message.observations = message.observations.filter(({ packet }) => !packet?.isAnswer);
};

const untraced = (flows) => (recording) => {
  const traces = tracesOf(recording, flows);
  recording.calls = recording.calls.filter((call) => !traces.includes(call));
};

const cutShort = (flows) => (recording) => {
  for (const { message } of tracesOf(recording, flows)[0].replies) {
    message.observations = [];
    if (message.end) message.end.truncated = true;
  }
};

describe("tsctl net why with a gap in its measurements", () => {
  for (const name of [PASSING, NEVER_ANSWERS])
    it(`finds none in the unchanged case of ${name}`, async () => {
      const { summary, advice } = await why(name);
      expect(summary).to.contain(" reaches ");
      expect(advice).to.deep.equal([]);
    });

  for (const [what, name, isChosen] of [
    ["lost datagrams", PASSING, ({ series }) => series?.count === 60],
    ["fragments", PASSING, ({ series }) => isLarge(series)],
    ["the MTU of the client", PASSING, ({ series }) => series?.carrier === "icmp" && series.count === 1],
    ["stale flows", PASSING, ({ kind }) => kind === ProbeKind.PROBE_CONNTRACK],
    ["the size of TCP segments", TCP, ({ series }) => series?.findMtu],
    ["data after the handshake", TCP, ({ series }) => series?.carrier === "data"],
  ])
    it(`reports a failed probe for ${what}`, async () => {
      const { summary, advice, reached } = await why(name, failing(isChosen));
      expect(summary).to.contain(INCOMPLETE);
      expect(advice.join()).to.contain("the recording lacks this call");
      expect(reached).to.equal(true);
    });

  for (const count of [1, 3])
    it(`reports a server that stops answering in the round of ${count} large datagrams`, async () => {
      const { summary, advice } = await why(DROPPED, silentFrom(count));
      expect(summary).to.contain(INCOMPLETE);
      expect(advice.join()).to.contain("fragments");
    });

  it("finds lost fragments if the server is busy during the first round only", async () => {
    const { cause } = await why(DROPPED, (recording) => {
      const [, first] = tracesOf(recording, 2);
      for (const { message } of first.replies)
        message.observations = message.observations.filter(({ packet }) => !packet?.isAnswer);
    });
    expect(cause?.code).to.equal("firewall_rule");
  });

  it("reports unanswered large datagrams that were not traced", async () => {
    const { summary } = await why(DROPPED, silentFrom(3), untraced(6));
    expect(summary).to.contain(INCOMPLETE);
  });

  it("reports unanswered datagrams whose trace is cut short, and claims no answer", async () => {
    const { summary, advice } = await why(NEVER_ANSWERS, cutShort(60));
    expect(summary).to.contain(INCOMPLETE).and.not.contain("answer");
    expect(advice.join()).to.contain("Loss was not measured");
  });

  it("reports datagrams that a server outside answers only in part", async () => {
    const { summary, advice } = await why("a stale flow of another client", (recording) => {
      const { request, replies } = recording.calls.find((call) => call.request.series?.count === 60);
      replies[0].message.series.rttUs.fill(0, 40);
      for (const { message } of tracesOf(recording, 60)[0].replies)
        message.observations = message.observations.filter(
          ({ packet }) => !packet?.isAnswer || packet.flow < request.sourcePort + 40,
        );
    });
    expect(summary).to.contain(INCOMPLETE);
    expect(advice.join()).to.contain("20 of 60");
  });

  it("reports a search for the packet size that has found none", async () => {
    const { summary } = await why("a small MTU", ({ calls }) => {
      for (const { request, replies } of calls)
        if (request.kind === ProbeKind.PROBE_PATH_MTU || request.series?.findMtu)
          Object.assign(replies[0].message, { outcome: "timeout", bytes: 0 });
    });
    expect(summary).to.contain(INCOMPLETE);
  });

  it("reports that stale flows were not looked for without a trace", async () => {
    const { summary } = await why("a stale flow from a fixed port", cutShort(2));
    expect(summary).to.contain(INCOMPLETE);
  });

  it("reports failed probes behind a published port to a client outside", async () => {
    const { summary } = await why(
      "a published port",
      failing(({ series }) => series),
    );
    expect(summary).to.contain(INCOMPLETE).and.contain("if its packets get as far as the node");
  });
});

describe("tsctl net why for a published UDP port", () => {
  it("sends no whole datagram that the port would refuse with an ICMP error", async () => {
    const { name, path } = ROWS.find(
      (row) => row.name === "a flow that was answered before its address had a translation",
    );
    const recording = readRecording(name);
    failing(({ series }) => isLarge(series))(recording);
    const sizes = [];
    await replay(path, recording, ({ series }) => void (isLarge(series) && sizes.push(series.bytes)));
    expect(sizes).to.have.members([576, 1501]);
  });
});
