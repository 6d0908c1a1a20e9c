import { expect } from "chai";
import { createAcknowledgements } from "#node-agent/network/reconciler/acknowledgements.ts";

const setup = () => {
  const acknowledged: number[] = [];
  const { add, begin, nothingToDo } = createAcknowledgements();
  return { acknowledged, add: (n: number) => add(() => acknowledged.push(n)), begin, nothingToDo };
};

describe("acknowledgements of views", () => {
  it("are sent immediately if there is nothing to do", () => {
    const { acknowledged, add, nothingToDo } = setup();
    add(1);
    nothingToDo();
    nothingToDo();
    expect(acknowledged).to.deep.equal([1]);
  });

  it("are sent after the apply that includes the views, only for the newest one", () => {
    const { acknowledged, add, begin } = setup();
    add(1);
    const apply = begin();
    add(2);
    apply.include();
    expect(acknowledged).to.deep.equal([]);
    apply.end(true);
    expect(acknowledged).to.deep.equal([2]);
  });

  it("are not sent after an apply that started before the view arrived", () => {
    const { acknowledged, add, begin } = setup();
    add(1);
    const first = begin();
    first.include();
    add(2);
    const second = begin();
    first.end(true);
    expect(acknowledged).to.deep.equal([1]);
    second.include();
    second.end(true);
    expect(acknowledged).to.deep.equal([1, 2]);
  });

  it("wait for an apply in progress, even if the view needs no changes", () => {
    const { acknowledged, add, begin, nothingToDo } = setup();
    add(1);
    const apply = begin();
    apply.include();
    add(2);
    nothingToDo();
    expect(acknowledged).to.deep.equal([]);
    apply.end(true);
    expect(acknowledged).to.deep.equal([2]);
  });

  it("are not sent until everything that had to be removed was removed", () => {
    const { acknowledged, add, begin, nothingToDo } = setup();
    add(1);
    const apply = begin();
    apply.include();
    apply.end(false);
    add(2);
    nothingToDo();
    expect(acknowledged).to.deep.equal([]);
    const again = begin();
    again.include();
    again.end(true);
    expect(acknowledged).to.deep.equal([2]);
  });
});
