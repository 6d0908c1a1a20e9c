import { expect } from "chai";
import { createFailingNames } from "#diagnosis/sources/failing-names.ts";
import { Flow } from "#proto/gen/control.ts";

describe("names that services can't find", () => {
  const lookup = (name: string): Flow =>
    Flow.fromPartial({ from: { kind: "service", id: "web" }, to: { kind: "name", id: name, name }, unresolved: 1 });

  it("are reported from the first failure until the service has not asked for a while", () => {
    const names = createFailingNames();
    names.add([lookup("dbx"), lookup("metadata.example"), lookup("")], 1_000);
    names.add([lookup("dbx")], 11_000);
    expect([...names.all(20_000).values()]).to.deep.equal([{ from: "web", name: "dbx", since: 1_000 }]);
    expect(names.all(26_000).size).to.equal(0);
  });
});
