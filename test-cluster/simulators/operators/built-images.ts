// Says which images the containers of a release may have, from the order in which operators have built and deployed.
import type { Service } from "#proto/gen/types.ts";
import type { CommandLog, Logged } from "#test-cluster/simulators/operators/command-log.ts";

export class BuiltImages {
  readonly #log: CommandLog;
  /** The images that services had when `service update` gave them each release. */
  readonly #inherited = new Map<string, string[]>();

  constructor(log: CommandLog) {
    this.#log = log;
  }

  serviceChanged({ spec }: Service, previous: Service): void {
    const release = spec!.task!.container!.env.RELEASE;
    if (release === undefined || this.#inherited.has(release)) return;
    this.#inherited.set(release, [previous.spec!.task!.container!.imageDigest]);
  }

  digestsOf(release: string): string[] {
    const deployments = this.#log.all.filter(({ request }) => request.deploys === release);
    if (deployments.length === 0) return this.#inherited.get(release) ?? [];
    return deployments.flatMap((deployment) => deployment.request.builds ?? this.#latestFor(deployment));
  }

  /** Of builds that overlap each other or the deployment, any may be the latest. */
  #latestFor({ beganAt, answeredAt, isInDoubt }: Logged): string[] {
    const isCertain = Number.isFinite(answeredAt) && !isInDoubt;
    const countsFrom = (build: Logged): number => (build.isPostponed && isCertain ? build.endedAt : build.answeredAt);
    const builds = this.#log.all.filter((other) => other.request.builds !== undefined && other.beganAt < answeredAt);
    const isReplaced = (build: Logged): boolean =>
      builds.some((later) => later.beganAt >= build.answeredAt && countsFrom(later) <= beganAt);
    return builds.filter((build) => !isReplaced(build)).map(({ request }) => request.builds!);
  }
}
