import { expect } from "chai";
import { parseDockerfile } from "./dockerfile.ts";
import { labelSteps } from "./label-steps.ts";

const labelled = (text: string, target = ""): string =>
  parseDockerfile(text, {}, target).rewrite((image) => image, new Map(), labelSteps({ a: "1" }));

describe("the labels of a build", () => {
  it("are sorted instructions of one line, without variables", () => {
    expect(labelSteps({ b: '$A "\n', a: "" })).to.deep.equal(['LABEL "a"=""', 'LABEL "b"="\\$A \\"\\n"']);
  });

  it("follow the last instruction of the target stage", () => {
    expect(labelled("FROM a AS one\nEXPOSE $P\nFROM b", "one")).to.equal(
      'FROM a AS one\nEXPOSE $P 0/none\nLABEL "a"="1"\nFROM b',
    );
  });

  it("do not continue an instruction that ends with a backslash", () => {
    expect(labelled("FROM a\nRUN b \\")).to.equal('FROM a\nRUN b \nLABEL "a"="1"');
    expect(labelled("FROM a\nRUN b \\ \n# c\n")).to.equal('FROM a\nRUN b  \n# c\n\nLABEL "a"="1"');
  });
});
