// Settings for namespaces, security and CPUs. As in Docker, `service create` has no flags for most of them.

import type { CodedText } from "#base/coded-text.ts";
import type { Problem } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import { isNot } from "#proto/model/reasons.ts";
import { checkDeviceRules } from "#specs/container/devices.ts";
import { checkRuntimeAnnotations } from "#specs/container/runtime-annotations.ts";
import { isOwnProfile, profileOption, profileProblem, seccompValue } from "#specs/container/seccomp-profile.ts";
import { USERNS_MODES } from "#specs/container/user-namespace.ts";
import type { Issues } from "#specs/issues.ts";
import { checkExposed } from "#specs/network/exposed-ports.ts";
import { addIssue, items, text as textOf, type Value } from "#specs/stack/reader.ts";
import { mapping, texts } from "./lists.ts";
import { count, size, text, toggle } from "./scalars.ts";
import { type List, type Scalar, type Setting, type StackScope, setting } from "./setting.ts";

/** Stack files can't name the namespaces of other services, because their tasks may be on other nodes. */
const namespace: Scalar<string> = {
  ...text("<mode>"),
  fromStack: (written) => {
    const mode = textOf(written);
    if (/^(service|container):/.test(mode))
      addIssue(written, "services can't share a namespace", "Remove it, and run both programs in one container");
    return mode;
  },
};

/** @param words the values besides "container:NAME", if `mayJoin` is set */
const mode =
  (words: readonly string[], mayJoin: boolean) =>
  (issues: Issues, field: string, written: string): void => {
    const isKnown = written === "" || words.includes(written) || (mayJoin && /^container:.+/.test(written));
    const choices = mayJoin ? [...words, "container:NAME"] : words;
    issues.check(isKnown, field, isNot(written, "a mode"), `Use ${choices.join(", ")}`);
  };

const userNamespace: Scalar<string> = {
  ...text("<mode>"),
  choices: USERNS_MODES,
  fromStack: (written) => textOf(written) || undefined,
};

const CPU_LIST = /^\d+(-\d+)?(,\d+(-\d+)?)*$/;
const cpuList = (issues: Issues, field: string, written: string): void => {
  const isValid = written === "" || CPU_LIST.test(written);
  issues.check(isValid, field, isNot(written, "a list of numbers"), "Write it like 0-2,4");
};

/** SELinux is not used, so its options have no effect, as in Docker on hosts without it. */
const SECURITY_OPT =
  /^(no-new-privileges([:=]([01tTfF]|[tT]rue|TRUE|[fF]alse|FALSE))?|seccomp[:=](unconfined|builtin)|systempaths[:=]unconfined|(apparmor|label)[:=].+|disable)$/;

const securityProblem = (option: string): Problem<string | CodedText> | undefined => {
  if (SECURITY_OPT.test(option)) return undefined;
  const profile = seccompValue(option);
  if (profile !== undefined) return profileProblem(profile);
  const remedy = "Use no-new-privileges, apparmor=PROFILE, seccomp=FILE, seccomp=unconfined or systempaths=unconfined";
  return { reason: isNot(option, "supported"), remedy };
};

/** Replaces the path of a seccomp profile by its content. */
const withProfile = (at: Value, { readFile }: StackScope): string => {
  const option = textOf(at);
  const path = seccompValue(option);
  if (path === undefined || !isOwnProfile(path)) return option;
  try {
    return profileOption(decodeText(readFile(path)));
  } catch (error) {
    addIssue(at, `can't read "${path}": ${(error as Error).message}`, "Create the file, or correct the path");
    return option;
  }
};

const securityOptions: List<string[], string> = {
  ...texts("<option>"),
  fromStack: (written, scope) => items(written).map((at) => ({ item: withProfile(at, scope), at })),
};

export const isolation: readonly Setting[] = [
  setting("task.container.pidMode", namespace, {
    run: "--pid",
    stack: "pid",
    api: { container: "HostConfig.PidMode" },
    title: "PID namespace",
    text: "see the processes of the node (host) or of another container (container:NAME)",
    example: "host",
    docker: "Docker Swarm ignores `pid`",
    check: mode(["host"], true),
  }),
  setting("task.container.ipcMode", namespace, {
    run: "--ipc",
    stack: "ipc",
    api: { container: "HostConfig.IpcMode" },
    title: "IPC namespace",
    text: "share memory with the node (host) or a container (container:NAME), let others join (shareable), or have none",
    preset: "private",
    example: "host",
    check: mode(["host", "none", "private", "shareable"], true),
  }),
  setting("task.container.utsMode", text("<mode>"), {
    run: "--uts",
    stack: "uts",
    api: { container: "HostConfig.UTSMode" },
    title: "UTS namespace",
    text: "have the hostname of the node (host)",
    example: "host",
    check: mode(["host"], false),
  }),
  setting("task.container.cgroupMode", text("<mode>"), {
    run: "--cgroupns",
    stack: "cgroup",
    api: { container: "HostConfig.CgroupnsMode" },
    title: "Cgroup namespace",
    text: "see the control groups of the node (host), or only those of the container (private)",
    preset: "private",
    example: "host",
    check: mode(["host", "private"], false),
  }),
  setting("task.container.usernsMode", userNamespace, {
    flag: "--userns",
    stack: "userns_mode",
    api: { container: "HostConfig.UsernsMode" },
    title: "User namespace",
    text: "give each container its own range of user ids (auto), or those of the node (host)",
    preset: "the cluster's setting",
    example: "host",
    docker: "Docker has no `auto`, and Docker Swarm ignores `userns_mode`",
    check: mode(USERNS_MODES, false),
  }),
  setting("task.container.securityOpts", securityOptions, {
    run: "--security-opt",
    stack: "security_opt",
    api: { container: "HostConfig.SecurityOpt", task: "ContainerSpec.Privileges" },
    title: "Security options",
    text: "no-new-privileges, apparmor=PROFILE, or seccomp=FILE, seccomp=unconfined and systempaths=unconfined, which the cluster must allow",
    example: "no-new-privileges",
    docker: "Docker Swarm ignores `security_opt`",
    check: (issues, field, options) => {
      for (const option of options) {
        const problem = securityProblem(option);
        if (problem !== undefined) issues.add(field, problem.reason, problem.remedy);
      }
    },
  }),
  setting("task.container.deviceRules", texts("<rule>"), {
    run: "--device-cgroup-rule",
    stack: "device_cgroup_rules",
    api: { container: "HostConfig.DeviceCgroupRules" },
    title: "Device rules",
    text: "a rule for devices that may be connected later",
    hint: '"c 189:* rwm"; the cluster must allow it',
    example: "c 189:* rwm",
    check: checkDeviceRules,
  }),
  setting("task.container.exposedPorts", texts("<port>"), {
    run: "--expose",
    api: { container: "ExposedPorts" },
    title: "Exposed ports",
    text: "a port on which the container listens",
    hint: '"80", "53/udp" or "8000-8010"; --publish-all publishes it',
    example: "80",
    check: checkExposed,
  }),
  setting("task.container.cpuShares", count, {
    run: "-c, --cpu-shares",
    stack: "cpu_shares",
    api: { container: "HostConfig.CpuShares" },
    title: "CPU shares",
    text: "weight of the container when the CPUs are busy",
    preset: "1024",
    example: "512",
  }),
  setting("task.container.cpusetCpus", text("<cpus>"), {
    run: "--cpuset-cpus",
    stack: "cpuset",
    api: { container: "HostConfig.CpusetCpus" },
    title: "CPUs",
    text: "CPUs that the container may use",
    example: "0",
    check: cpuList,
  }),
  setting("task.container.cpusetMems", text("<nodes>"), {
    run: "--cpuset-mems",
    api: { container: "HostConfig.CpusetMems" },
    title: "Memory nodes",
    text: "NUMA nodes whose memory the container may use",
    example: "0",
    check: cpuList,
  }),
  setting("task.container.oomKillDisable", toggle, {
    run: "--oom-kill-disable",
    api: { container: "HostConfig.OomKillDisable" },
    title: "OOM killer disabled",
    text: "let processes wait at the memory limit instead of killing them; only with cgroup v1",
    example: "true",
  }),
  setting("task.container.runtimeAnnotations", mapping("<key=value>"), {
    run: "--annotation",
    api: { container: "HostConfig.Annotations" },
    title: "Annotations",
    text: "an annotation for the OCI runtime",
    example: "com.example.tier=batch",
    docker: "keys that control crun, such as `run.oci.*`, are refused",
    check: checkRuntimeAnnotations,
  }),
  setting("task.reservations.memoryBytes", size, {
    run: "--memory-reservation",
    title: "Reserved memory",
    text: "memory to reserve on the node",
    example: "8m",
  }),
];
