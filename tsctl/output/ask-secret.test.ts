import { Readable } from "node:stream";
import { expect } from "chai";
import type { Cli } from "#tsctl/cli.ts";
import { askSecret } from "#tsctl/output/ask-secret.ts";

describe("askSecret", () => {
  const ask = async (typed: string[], isTTY: boolean) => {
    let shown = "";
    const raw: boolean[] = [];
    const cli = {
      in: {
        isTTY,
        raw: () => {
          raw.push(true);
          return () => void raw.push(false);
        },
        async *bytes() {
          for (const text of typed) yield Buffer.from(text);
        },
      },
      err: { write: (text: string) => void (shown += text) },
    } as unknown as Cli;
    const answer = await askSecret(cli, "Key: ").catch((error) => error.message);
    return { answer, shown, raw };
  };

  it("hides the input, supports backspace, and restores the terminal", async () => {
    expect(await ask(["a", "bx", "\x7f", "c", "\r", "more"], true)).to.deep.equal({
      answer: "abc",
      shown: "Key: \n",
      raw: [true, false],
    });
  });

  it("returns undefined after Ctrl-C", async () => {
    expect(await ask(["ab", "\x03", "c\r"], true)).to.deep.equal({
      answer: undefined,
      shown: "Key: \n",
      raw: [true, false],
    });
  });

  it("reads a line from a pipe without a prompt, with or without a line feed", async () => {
    for (const typed of [["ab", "c\nd"], ["abc"]])
      expect(await ask(typed, false)).to.deep.equal({ answer: "abc", shown: "", raw: [] });
    expect((await ask([], false)).answer).to.contain("it is empty");
  });
});

const piped = (bytes: Buffer): Promise<string | undefined> =>
  askSecret({ in: { isTTY: false, bytes: () => Readable.from([bytes]) } } as unknown as Cli, "");

describe("a secret from standard input", () => {
  it("is the first line, in any encoding of text files", async () => {
    for (const encoding of ["utf8", "utf16le"] as const)
      expect(await piped(Buffer.from("\uFEFFklíč\r\nmore", encoding))).to.equal("klíč");
  });

  it("has a limit", async () => {
    expect(await piped(Buffer.alloc(1 << 20)).catch(String)).to.contain("more than 64 KiB");
  });
});
