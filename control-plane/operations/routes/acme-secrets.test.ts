import { expect } from "chai";
import { readDnsSettings, readExternalAccount } from "./acme-secrets.ts";

describe("the secrets of ACME", () => {
  it("are read as editors and shells write them", () => {
    const text =
      '\ufeff# DNS\r\nexport A="b c"\r\n\r\n B = x=#y \r\nTSWARM_DNS_RESOLVERS=192.0.2.1, ::1\r\nTSWARM_DNS_WAIT=9';
    expect(readDnsSettings("ddns", Buffer.from(text))).to.deep.equal({
      variables: { A: "b c", B: "x=#y" },
      execPath: "",
      resolvers: ["192.0.2.1", "::1"],
      waitMs: 9_000,
    });
    expect(readExternalAccount(Buffer.from("EAB_KID=k\nEAB_HMAC_KEY='a-_b'\n"))).to.deep.equal({
      kid: "k",
      hmacKey: "a-_b",
    });
  });

  it("are refused without a word of their text", () => {
    for (const [data, reason] of [
      ["A=1\nhunter2", "line 2"],
      ["A=hunter2\0", "line 1"],
      [Buffer.from("A=hunter2", "utf16le"), "line 1"],
      ["hunter2=1\nhunter2=2", "repeats"],
      ["EXEC_PATH=hunter2", "absolute"],
      ["EXEC_PATH=/p\nTSWARM_hunter2=1", "unknown"],
      ["EXEC_PATH=/p\nTSWARM_DNS_WAIT=hunter2", "WAIT"],
      ["EXEC_PATH=/p\nTSWARM_DNS_RESOLVERS=hunter2", "RESOLVERS"],
      [`A=${"hunter2".repeat(5_000)}`, "bytes"],
    ] as const)
      expect(JSON.stringify(readDnsSettings("exec", Buffer.from(data))))
        .to.contain(reason)
        .and.not.contain("hunter2");
  });
});
