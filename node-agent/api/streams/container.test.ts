import { expect } from "chai";
import { checkPsArgs, selectProcesses } from "#node-agent/api/streams/container.ts";

describe("processes of a container", () => {
  const text = `UID          PID    PPID  C STIME TTY          TIME CMD
root           1       0  0 10:00 ?        00:00:00 /sbin/init
www-data      70      69  0 10:01 ?        00:00:00 nginx: worker process
`;
  it("are selected from the output of ps, whose last column may contain blanks", () =>
    expect(selectProcesses(text, new Set([70]))).to.deep.equal({
      titles: ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"],
      processes: [{ values: ["www-data", "70", "69", "0", "10:01", "?", "00:00:00", "nginx: worker process"] }],
    }));
  it("can't be selected without their pids", () =>
    expect(selectProcesses("CMD\nsh\n", new Set([1]))).to.equal(undefined));
  it("can't be confused with others by the title of a column", () => {
    for (const args of [["-eo", "uid=PID,args"], ["-eouid=PID"], ["-o", "args,uid= PID"], ["o", "ppid=PID"]])
      expect(() => checkPsArgs(args), args.join(" ")).to.throw("names another column PID");
    for (const args of [["aux"], ["-o", "pid,args"], ["-eo", "pid=PID,args"], ["-o", "pid=PID", "-o", "uid=USER"]])
      checkPsArgs(args);
  });
});
