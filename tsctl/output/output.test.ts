import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { humanDuration } from "#base/text/human-duration.ts";
import { FileReference, HealthState, Task, TaskState } from "#proto/gen/types.ts";
import { paintState } from "#tsctl/output/colours.ts";
import { renderError } from "#tsctl/output/errors.ts";
import { ago, humanMemory, humanSize } from "#tsctl/output/human.ts";
import { plain } from "#tsctl/output/plain.ts";
import { layoutTable } from "#tsctl/output/table.ts";
import { parseTemplate, renderHeader, renderTemplate } from "#tsctl/output/template.ts";
import { output } from "#tsctl/process.ts";

describe("templates", () => {
  const value = {
    ID: "x",
    spec: { name: "web", labels: { "a-b": 1 } },
    list: [{ ip: "10.0.0.1" }],
    empty: undefined,
    nested: [[1, 2], [3]],
  };
  const cases: [string, string][] = [
    ["{{.ID}}", "x"],
    ["id={{ .ID }}\\t{{.Spec.Name}}\\n", "id=x\tweb\n"],
    ["{{json .Spec}}", '{"name":"web","labels":{"a-b":1}}'],
    ["{{json .ID}}", '"x"'],
    ["{{.spec.labels.a-b}}", "1"],
    ["{{.list.0.ip}}", "10.0.0.1"],
    ["{{.empty}}|{{json .empty}}", "|null"],
    ["{{json .}}", JSON.stringify(value)],
    ["plain }} text", "plain }} text"],
    ["{{range .list}}{{.ip}} {{end}}.", "10.0.0.1 ."],
    ["{{range .nested}}[{{range .}}{{.}},{{end}}]{{end}}", "[1,2,][3,]"],
    ["{{range .empty}}x{{end}}", ""],
    ["{{.empty.deeper}}", ""],
  ];
  for (const [source, expected] of cases)
    it(source, () => expect(renderTemplate(parseTemplate(source), value)).to.equal(expected));

  it("refuses unknown fields and actions", () => {
    expect(() => parseTemplate("{{range .X}}")).to.throw("--format, character 3: range has no {{end}}");
    expect(() => renderTemplate(parseTemplate("{{.Nope}}"), value)).to.throw(
      "character 3: there is no field .Nope. Known fields: .ID .spec",
    );
    expect(() => renderTemplate(parseTemplate("{{.ID.x}}"), value)).to.throw("character 6: there is no field .x");
  });

  it("converts fields to headers, also if functions change them", () => {
    const header = (source: string) => renderHeader(parseTemplate(source), { ID: "NETWORK ID" });
    expect(header("{{.ID}}\\t{{.Other}}")).to.equal("NETWORK ID\tOTHER");
    expect(header("{{truncate .ID 3}} {{upper .id}} {{json .Other}}")).to.equal("NETWORK ID NETWORK ID OTHER");
  });
});

describe("table", () => {
  it("aligns columns and trims lines", () =>
    expect(
      layoutTable([
        ["ID", "NAME", "ERROR"],
        ["k3j9x2m4p7q1", "a-long-name-it-is", ""],
        ["1", "b", '"boom"'],
      ]),
    ).to.equal(
      [
        "ID             NAME                ERROR",
        "k3j9x2m4p7q1   a-long-name-it-is",
        '1              b                   "boom"',
        "",
      ].join("\n"),
    ));
});

describe("a table on a terminal", () => {
  const error = `"no suitable node (port 80/tcp in use on 3 nodes${"; and so on".repeat(9)})"`;
  const rows = [
    ["NAME", "STATE", "ERROR", "PORTS"],
    ["web.1", "Pending", error, "80"],
  ];
  it("truncates the flexible column to fit the terminal", () => {
    const lines = (width: number) => layoutTable(rows, { width, flexible: 2 }).trimEnd().split("\n");
    for (const width of [90, 100, 120]) {
      expect(lines(width)[1])
        .to.have.length(width - 3)
        .and.match(/…" {3}80$/);
      expect(lines(width)[0]!.indexOf("PORTS")).to.equal(lines(width)[1]!.lastIndexOf("80"));
    }
    expect(lines(300)[1]).to.include(error);
    expect(lines(10)[1], "not shorter than is of use").to.match(
      /"no suitable node \(port 80\/tcp in use on 3 nodes; [^"]*…"/,
    );
  });
  it("colours states without changing the layout", () => {
    const plainText = layoutTable(rows);
    const painted = layoutTable(rows, { paint: (cell, column) => (column === 1 ? paintState(cell) : cell) });
    expect(painted).to.include("\x1b[33mPending\x1b[0m   ");
    expect(painted.replace("\x1b[33m", "").replace("\x1b[0m", "")).to.equal(plainText);
  });
  it("colours only states that need attention", () => {
    const colour = (text: string) => (paintState(text) === text ? "" : paintState(text).slice(2, 4));
    const states = ["Down", "Failed 2 minutes ago", "Rejected", "Exited (1) 5 minutes ago", "Exited (0) 5 minutes ago"];
    expect(states.map(colour)).to.deep.equal(["31", "31", "31", "31", ""]);
    expect(["Pending", "Pause", "Drain", "3/4 (update paused)"].map(colour)).to.deep.equal(["33", "33", "33", "33"]);
    expect(["Ready", "Running 3 seconds ago", "Up 2 minutes", "3/4"].map(colour)).to.deep.equal(["", "", "", ""]);
  });
});

describe("this process's terminal", () => {
  const stream = (more: object) => output({ write: () => true, ...more } as never, {});
  it("has 80 columns if its size is unknown, and unlimited columns in a pipe", () => {
    expect(stream({ isTTY: true, columns: 0 }).columns).to.equal(80);
    expect(stream({ isTTY: true, columns: 132 }).columns).to.equal(132);
    expect(stream({}).columns).to.be.greaterThan(1e6);
  });
  it("has colours unless the user has disabled them", () => {
    const hasColours = (more: object, env: NodeJS.ProcessEnv) => output(more as never, env).hasColours;
    expect(hasColours({ isTTY: true }, { TERM: "xterm" })).to.equal(true);
    expect(hasColours({ isTTY: true }, { NO_COLOR: "1" })).to.equal(false);
    expect(hasColours({ isTTY: true }, { TERM: "dumb" })).to.equal(false);
    expect(hasColours({}, {})).to.equal(false);
  });
});

describe("times and sizes", () => {
  const durations: [number, string][] = [
    [500, "Less than a second"],
    [1_500, "1 second"],
    [59_000, "59 seconds"],
    [61_000, "About a minute"],
    [125_000, "2 minutes"],
    [3_700_000, "About an hour"],
    [7_300_000, "2 hours"],
    [3 * 86_400_000, "3 days"],
    [21 * 86_400_000, "3 weeks"],
    [90 * 86_400_000, "3 months"],
    [3 * 365 * 86_400_000, "3 years"],
  ];
  for (const [ms, expected] of durations) it(`${ms} ms`, () => expect(humanDuration(ms)).to.equal(expected));
  it("treats times in the future as now", () => expect(ago(2_000, 1_000)).to.equal("less than a second ago"));
  it("sizes", () => {
    expect([0, 999, 1_240_000, 2_500_000_000].map(humanSize)).to.deep.equal(["0B", "999B", "1.24MB", "2.5GB"]);
    expect([0, 64 << 20, 1.5 * 2 ** 30].map(humanMemory)).to.deep.equal(["0B", "64MiB", "1.5GiB"]);
  });
});

describe("objects as JSON", () => {
  it("contain names of enum values and ISO times", () =>
    expect(
      plain(
        Task.fromPartial({
          id: "t",
          meta: { version: 3, createdAt: Date.UTC(2026, 0, 2) },
          desiredState: TaskState.TASK_SHUTDOWN,
          status: {
            state: TaskState.TASK_FAILED,
            error: "exit 1",
            health: {
              state: HealthState.HEALTH_UNHEALTHY,
              results: [{ at: Date.UTC(2026, 0, 2), exitCode: 1, output: "no" }],
            },
          },
          spec: { restart: { condition: 2 }, forceUpdate: 0 },
        }),
      ),
    ).to.deep.include({
      id: "t",
      meta: { version: 3, createdAt: "2026-01-02T00:00:00.000Z", updatedAt: "" },
      desiredState: "shutdown",
      status: {
        ...{ state: "failed", at: "", message: "", error: "exit 1", exitCode: 0, pid: 0, containerId: "" },
        ...{ run: 0, restarts: 0, restartReason: "", startedAt: "", paused: false, postStart: [], preStop: [] },
        imageCommand: [],
        imageVolumes: undefined,
        listening: undefined,
        nodeRestarted: false,
        attempts: undefined,
        warning: undefined,
        errorInfo: undefined,
        restartInfo: undefined,
        draining: undefined,
        oomKills: undefined,
        vpnKey: undefined,
        transfer: undefined,
        files: undefined,
        health: {
          state: "unhealthy",
          failingSince: undefined,
          startPeriodMs: undefined,
          results: [{ at: "2026-01-02T00:00:00.000Z", exitCode: 1, output: "no" }],
        },
      },
    }));
});

describe("errors", () => {
  const issues = [{ field: "subnet", reason: "overlaps with backend", remedy: "Choose another" }];
  it("print each issue once", () => {
    expect(
      renderError(new TswarmError("conflict", "subnet: overlaps with backend. Choose another.", { issues })),
    ).to.equal("tsctl: subnet: overlaps with backend. Choose another.\n");
  });
});

describe("tables with characters that are not ASCII", () => {
  it("aligns wide and combining characters by their columns", () => {
    const rows = ["数据库服务器", "cafe\u0301", "🙂"].map((name) => [name, "x"]);
    expect(layoutTable(rows)).to.equal("数据库服务器   x\ncafe\u0301           x\n🙂             x\n");
  });

  it("truncates between characters", () => {
    expect(layoutTable([["🙂".repeat(40)]], { width: 60, flexible: 0 })).to.equal(`${"🙂".repeat(29)}…\n`);
  });
});

describe("the mode of a secret's file as JSON", () => {
  it("is not named like the mode of a port", () => {
    const modes = [0o444, 2].map((mode) => plain(FileReference.fromPartial({ mode })).mode);
    expect(modes).to.deep.equal(["292", "2"]);
  });
});
