import { expect } from "chai";
import { Budget } from "./budget.ts";
import { withAbsolutePaths } from "./paths.ts";
import { renderStack } from "./render.ts";
import { parseYaml } from "./yaml.ts";

const convert = (yaml: string): string => {
  const merged = withAbsolutePaths(parseYaml({ name: "", text: yaml }, new Budget())[0]!, {
    directory: "/stacks/shop",
    env: { HOME: "/root" },
  });
  return renderStack({ name: "s", merged }).replace("name: s\n", "").trim();
};

describe("relative paths in a stack file", () => {
  for (const [written, expected] of [
    ["volumes: [./a:/b, ../a:/c, ~/a:/d, name:/e, /f]", "/stacks/shop/a:/b /stacks/a:/c /root/a:/d name:/e /f"],
    ["volumes: [{ type: bind, source: ., target: /a }]", "/stacks/shop"],
    ["env_file: web.env", "/stacks/shop/web.env"],
    ["env_file: [{ path: ./web.env }, /etc/env]", "/stacks/shop/web.env /etc/env"],
  ] as const)
    it(`are converted in ${written}`, () => {
      const text = convert(`services: { a: { ${written} } }`);
      for (const path of expected.split(" ")) expect(text.split(/[\s"]+/)).to.include(path);
    });

  it("are converted in secrets, configs and volumes of the file", () => {
    const text = convert("secrets: { a: { file: a.txt } }\nvolumes: { v: { driver_opts: { device: ./data } } }");
    expect(text).to.contain("file: /stacks/shop/a.txt").and.to.contain("device: /stacks/shop/data");
  });
});
