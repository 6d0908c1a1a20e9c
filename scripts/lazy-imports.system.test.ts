import { execFileSync } from "node:child_process";
import { expect } from "chai";
import { build, type Plugin } from "esbuild";
import { lazyBuiltins, lazyPackages } from "./lazy-imports.ts";

const outputOf = async (contents: string, ...plugins: Plugin[]): Promise<string> => {
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: import.meta.dirname },
    bundle: true,
    platform: "node",
    format: "esm",
    write: false,
    plugins,
    banner: { js: "const require = process.getBuiltinModule;" },
  });
  return execFileSync(process.execPath, ["--input-type=module"], { input: outputFiles[0]!.text, encoding: "utf8" });
};

const isLoaded = (name: string): string => `String(process.moduleLoadList.includes("NativeModule ${name}"))`;

describe("a bundle with lazy imports", () => {
  it("uses node:http without loading the client of fetch", async () => {
    const source = `import http, { STATUS_CODES } from "node:http";
      console.log(STATUS_CODES[200], http.STATUS_CODES[410], ${isLoaded("internal/deps/undici/undici")});`;
    expect(await outputOf(source)).to.equal("OK Gone true\n");
    expect(await outputOf(source, lazyBuiltins)).to.equal("OK Gone false\n");
  });

  it("runs a package when its export is first read", async () => {
    const source = `import { WebSocketServer } from "ws";
      console.log(${isLoaded("https")}, typeof WebSocketServer, ${isLoaded("https")});`;
    expect(await outputOf(source, lazyPackages("ws"))).to.equal("false function true\n");
  });
});
