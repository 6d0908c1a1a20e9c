import { expect } from "chai";
import { fingerprint } from "../testing/compare-seccomp.ts";
import { defaultSeccomp } from "./seccomp.ts";

/** The fingerprint that compare-seccomp.ts prints for the release named in seccomp.ts. */
const DOCKERS_DEFAULT = "e0116620fbce1171d777590ac6376fd33dd3a8421b97a72e6ca24724c597ae8e";

/** Returns the action for a system call with these arguments: that of the first matching rule. */
const actionOf = (capabilities: string[], name: string, args: number[] = []): string => {
  const { syscalls, defaultAction } = defaultSeccomp("x64", capabilities);
  const rule = syscalls.find(
    (r) =>
      r.names.includes(name) &&
      (r.args ?? []).every(({ index, value, valueTwo, op }) => {
        const actual = args[index] ?? 0;
        if (op === "SCMP_CMP_LT") return actual < Number(value);
        if (op === "SCMP_CMP_EQ") return actual === value;
        return (actual & Number(value)) === valueTwo;
      }),
  );
  return rule ? `${rule.action}${rule.errnoRet ?? ""}` : defaultAction;
};
const ALLOW = "SCMP_ACT_ALLOW";
const REFUSE = "SCMP_ACT_ERRNO";

describe("defaultSeccomp", () => {
  it("has the rules of Docker's default profile", () => {
    expect(fingerprint()).to.equal(DOCKERS_DEFAULT);
  });
  it("allows common system calls", () => {
    for (const name of "read openat execve futex epoll_pwait2 socketpair connect rt_sigreturn statx ptrace getrandom".split(
      " ",
    ))
      expect(actionOf([], name), name).to.equal(ALLOW);
  });
  it("rejects system calls that administrate the kernel", () => {
    const names =
      "mount umount2 setns unshare bpf keyctl add_key init_module kexec_load reboot swapon pivot_root io_uring_setup";
    for (const name of names.split(" ")) expect(actionOf([], name), name).to.equal(REFUSE);
    expect(actionOf([], "userfaultfd")).to.equal(REFUSE);
  });
  it("allows clone for threads and processes, but not for namespaces", () => {
    expect(actionOf([], "clone", [0x3d0f00])).to.equal(ALLOW);
    expect(actionOf([], "clone", [0x10000000])).to.equal(REFUSE);
    expect(actionOf([], "clone3")).to.equal("SCMP_ACT_ERRNO38");
    expect(actionOf(["CAP_SYS_ADMIN"], "clone", [0x10000000])).to.equal(ALLOW);
    expect(actionOf(["CAP_SYS_ADMIN"], "clone3")).to.equal(ALLOW);
  });
  it("rejects AF_ALG, AF_VSOCK and unusual personalities", () => {
    for (const family of [1, 2, 10, 16, 17]) expect(actionOf([], "socket", [family]), `${family}`).to.equal(ALLOW);
    for (const family of [38, 40, 46]) expect(actionOf([], "socket", [family]), `${family}`).to.equal(REFUSE);
    expect(actionOf([], "personality", [0xffffffff])).to.equal(ALLOW);
    expect(actionOf([], "personality", [0x0040000])).to.equal(REFUSE);
  });
  it("allows more system calls with capabilities", () => {
    expect(actionOf(["CAP_SYS_ADMIN"], "mount")).to.equal(ALLOW);
    expect(actionOf([], "chroot")).to.equal(REFUSE);
    expect(actionOf(["CAP_SYS_CHROOT"], "chroot")).to.equal(ALLOW);
    expect(actionOf(["CAP_SYS_TIME"], "clock_settime")).to.equal(ALLOW);
  });
  it("has no duplicate names in a rule", () => {
    for (const { names } of defaultSeccomp("arm64", ["CAP_SYS_ADMIN", "CAP_BPF"]).syscalls)
      expect(names).to.have.length(new Set(names).size);
  });
});
