// Connects the image store to the records of the cluster.

import type { Logger } from "#base/log.ts";
import { postponedTagsFile } from "#base/node/postponed-tags-file.ts";
import { realClock } from "#base/node/system.ts";
import { dispatcherOf, type Membership } from "#node-agent/cluster/membership/current-membership.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { FindBaseRequest, FindBaseResponse } from "#proto/gen/dispatcher.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { CopyReports } from "./copy-reports.ts";
import { postponedTagsIn } from "./postponed-tags.ts";
import { TagReports } from "./tag-reports.ts";

const DEADLINE = { deadlineMs: 15_000 };

export type ClusterImages = {
  readonly copies: CopyReports;
  readonly tags: TagReports;
  /** Undefined on workers, and without a leader. */
  readonly findBase: (request: FindBaseRequest) => Promise<FindBaseResponse | undefined>;
};

export const connectImages = (
  dataDir: string,
  images: ImageStore,
  membership: Membership,
  describe: () => Promise<void>,
  logger: Logger,
): ClusterImages => {
  const leader = () => dispatcherOf(membership);
  const isManager = (): boolean =>
    membership.info().state !== "inactive" && membership.info().role === NodeRole.MANAGER;
  const common = { clock: realClock, logger };
  const copies = new CopyReports({
    ...common,
    images: images.describe,
    isConnected: membership.hasLeader,
    describe,
    record: (request) => leader().recordCopies(request, DEADLINE),
  });
  images.onChange(() => copies.changed());
  const tags = new TagReports({
    ...common,
    images,
    isManager,
    saved: postponedTagsIn(postponedTagsFile(dataDir), logger),
    record: (request, options) => leader().recordTags(request, options),
  });
  return {
    copies,
    tags,
    async findBase(request) {
      try {
        return isManager() ? await tags.askLeader(() => leader().findBase(request, DEADLINE)) : undefined;
      } catch (error) {
        logger.info("the leader has not resolved a base image, using that of this node", {
          image: request.image,
          error,
        });
        return undefined;
      }
    },
  };
};
