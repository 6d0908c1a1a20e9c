// Runs the jobs of docs/guides/pipelines.md against a test cluster, with the users and the stack of that guide.
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { parse } from "yaml";
import { ROOT, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

const GUIDE = readFileSync(join(ROOT, "docs/guides/pipelines.md"), "utf8");
const blocksOf = (language: string): string[] =>
  [...GUIDE.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, "gs"))].map(([, text]) => text!);
const [COMPOSE, GITHUB, GITLAB] = blocksOf("yaml").map((text) => parse(text));

type JobName = "production" | "preview" | "remove-preview";

export const SCRIPTS = {
  GitHub: (job: JobName): string => GITHUB.jobs[job].steps.at(-1).run,
  GitLab: (job: JobName): string => GITLAB[job].script.join("\n"),
};

const BASE_IMAGE = "localhost/busybox:1";
const DOCKERFILE = `FROM ${BASE_IMAGE}
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
COPY index.html /www/
`;
const JOB_LIMIT_MS = 240_000;

export type Job = {
  /** What the built image serves, and the id of its commit. */
  readonly release?: string;
  /** The number of the pull request. Without it, the job has the token for production. */
  readonly preview?: number;
  /** Further keys of the service. */
  readonly web?: object;
  readonly volumes?: object;
};

export type Pipeline = {
  /** Checks the job's commit out, and returns the command line that runs the script there. */
  prepare(script: string, job?: Job): [string, string[]];
  /** Resolves with standard output. Rejects unless the script succeeds. */
  run(script: string, job?: Job): Promise<string>;
};

/**
 * The runner is on the host of the last node.
 * @param managers the first one that answers builds the images
 */
export const createPipeline = (cluster: TestCluster, managers: readonly string[]): Pipeline => {
  const { dir, nodes } = cluster.layout;
  const createUser = (line: string): string =>
    tsctl(nodes[0]!, ...line.replaceAll("'", "").split(" ").slice(1), "--allow-image", BASE_IMAGE).trim();
  const [ofProduction, ofPreviews] = blocksOf("sh")[0]!.trim().split("\n").map(createUser);
  let jobs = 0;

  const prepare: Pipeline["prepare"] = (script, { release = "", preview, web, volumes } = {}) => {
    const checkout = join(dir, `job-${++jobs}`);
    // A test cluster has no ACME authority.
    const route = { ...COMPOSE.services.web["x-ports"][0], issuer: "local" };
    const services = { web: { ...COMPOSE.services.web, "x-ports": [route], ...web } };
    mkdirSync(checkout);
    writeFileSync(join(checkout, "compose.yaml"), JSON.stringify({ services, volumes }));
    writeFileSync(join(checkout, "Dockerfile"), DOCKERFILE);
    writeFileSync(join(checkout, "index.html"), release);
    const variables = [
      `PATH=${join(ROOT, "bin")}:${process.env.PATH}`,
      `TSWARM_CONFIG=${join(checkout, "contexts.json")}`,
      `TSWARM_HOST=${managers.map((name) => `${cluster.node(name).ipv4}:2377`)}`,
      `TSWARM_TOKEN=${preview === undefined ? ofProduction : ofPreviews}`,
      ...["NUMBER", "CI_MERGE_REQUEST_IID"].map((name) => `${name}=${preview ?? ""}`),
      ...["GITHUB_SHA", "CI_COMMIT_SHA"].map((name) => `${name}=${release}`),
    ];
    const [program, ...args] = cluster.command(
      nodes.at(-1)!.name,
      "env",
      "-C",
      checkout,
      ...variables,
      "sh",
      "-ec",
      script,
    );
    return [program!, args];
  };

  return {
    prepare,
    run: async (script, job) => (await promisify(execFile)(...prepare(script, job), { timeout: JOB_LIMIT_MS })).stdout,
  };
};
