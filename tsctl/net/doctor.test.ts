import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { type DoctorRequest, DoctorResponse, Finding, ListNodesResponse } from "#proto/gen/control.ts";
import { Node } from "#proto/gen/types.ts";
import { withNodeNames } from "#tsctl/net/doctor.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const SINCE = Date.UTC(2026, 10, 21, 11, 59);
const lost = Finding.fromPartial({
  ...{ kind: "fdb", object: "02:42:00:00:00:09 on vxlan0 in overlay backend", problem: "missing" },
  ...{ expected: "192.0.2.2", since: SINCE, action: "will be repaired" },
});
const repaired = { ...lost, outcome: "repaired", action: "repaired; changed again 3 times by others", at: SINCE + 200 };

describe("tsctl net doctor", () => {
  it("names a silent node instead of its address in the tunnel", async () => {
    const node = Node.fromPartial({ description: { hostname: "node2" }, tunnel: { address: "198.18.192.2" } });
    const control = { listNodes: async () => ListNodesResponse.fromPartial({ nodes: [{ node }] }) };
    const findings = [{ object: "network back on node 198.18.192.2", path: { node: "198.18.192.2" } }];
    const answer = await withNodeNames(control, DoctorResponse.fromPartial({ findings }));
    expect(answer.findings[0]!.object).to.equal("network back on node2");
  });

  const doctor = async (answers: readonly Partial<DoctorResponse>[], ...argv: string[]) => {
    const requests: DoctorRequest[] = [];
    const control: Partial<Control> = {
      async *doctor(request) {
        requests.push(request as DoctorRequest);
        for (const answer of answers) yield DoctorResponse.fromPartial(answer);
      },
    };
    const ran = await tsctl(new FakeCluster(), ["net", "doctor", ...argv], { control: control as Control });
    return { ...ran, requests };
  };

  it("prints the differences of each node as they arrive, and exits with 1", async () => {
    const { out, code } = await doctor([
      { nodeId: "1", hostname: "node-10", findings: [lost, repaired], checked: 40 },
      { nodeId: "2", hostname: "node-2", checked: 31 },
    ]);
    expect(code).to.equal(1);
    expect(out.split("\n")[0]).to.equal("node-10: 1 of 40 objects differ");
    expect(out).to.match(/^node-2: no differences \(31 objects checked\)$/m);
    expect(out).to.match(/2026-11-21 11:59:00Z +fdb +02:42.* in overlay backend +missing +192\.0\.2\.2 +- +will be/);
    expect(out).to.match(/recently repaired:\n.*\n.*changed again 3 times by others/);
  });

  it("prints a fault that is no object as a sentence", async () => {
    const path = { ...lost, kind: "path", object: "node 192.0.2.2", found: "no answer from db.1", action: "ask why" };
    expect(await doctor([{ hostname: "a", findings: [path], checked: 3 }])).to.include({
      code: 1,
      out:
        "a: 1 problem (3 objects checked)\n" +
        "  since 2026-11-21 11:59:00Z: Containers of this node don't reach node 192.0.2.2: no answer from db.1; ask why\n",
    });
  });

  it("exits with 0 if all differences were repaired, and with 1 if a node can't be examined", async () => {
    const fine = await doctor([{ hostname: "a", findings: [repaired], checked: 3 }], "--repair", "--node", "a");
    expect(fine.code).to.equal(0);
    expect(fine.requests).to.deep.equal([{ node: "a", repair: true, watch: false, notices: true }]);
    const lost = await doctor([{ hostname: "a", error: "node a is not connected" }]);
    expect(lost.out).to.equal("a: not examined: node a is not connected\n");
    expect(lost.code).to.equal(1);
  });

  it("prints notices, and still exits with 0", async () => {
    const notice = Finding.fromPartial({ object: "port 80/tcp", expected: "closed", found: "open", action: "see" });
    expect(await doctor([{ hostname: "a", notices: [notice], checked: 3 }])).to.include({
      code: 0,
      out: "a: no differences (3 objects checked)\n  notice: port 80/tcp: open (expected: closed); see\n",
    });
  });

  it("--watch shows repairs as they happen, also as JSON", async () => {
    const watched = await doctor([{ hostname: "a" }, { hostname: "a", findings: [repaired] }], "--watch");
    expect(watched.out).to.match(/^2026-11-21 11:59:00Z a: fdb .* missing: repaired; changed/);
    expect(watched.code).to.equal(0);
    const json = await doctor([{ hostname: "a", findings: [lost] }], "--format", "json");
    expect(JSON.parse(json.out).findings[0].expected).to.equal("192.0.2.2");
    expect(json.code).to.equal(1);
  });

  it("names each node once if the leader changes in between", async () => {
    let calls = 0;
    const answer = (nodeId: string) => DoctorResponse.fromPartial({ nodeId, hostname: nodeId });
    const control = {
      async *doctor() {
        yield answer("a");
        if (++calls === 1) throw new TswarmError("not_leader", "this manager is no longer the leader");
        yield answer("b");
      },
    };
    const { out, code } = await tsctl(new FakeCluster(), ["net", "doctor"], { control });
    expect(out.match(/^\w+(?=: no differences)/gm)).to.deep.equal(["a", "b"]);
    expect(code).to.equal(0);
  });

  it("--watch continues after a change of the leader", async () => {
    let calls = 0;
    const control = {
      async *doctor() {
        yield DoctorResponse.fromPartial({ hostname: "a", findings: [{ ...repaired, object: `call ${++calls}` }] });
        if (calls === 1) throw new TswarmError("not_leader", "this manager is no longer the leader");
      },
    };
    const { out, code } = await tsctl(new FakeCluster(), ["net", "doctor", "--watch"], { control });
    expect(out.match(/call \d/g)).to.deep.equal(["call 1", "call 2"]);
    expect(code).to.equal(0);
  });
});
