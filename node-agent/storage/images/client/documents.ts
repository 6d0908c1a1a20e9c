// Gets manifests, indexes and configurations. Docker Hub counts each GET of a manifest as a pull, but no HEAD. So tags are resolved
// by HEAD, and what the node knows by digest is not requested again.

import { LRUCache } from "lru-cache";
import { attempt } from "#base/attempt.ts";
import type { Answer } from "#base/node/http-client.ts";
import { asObject } from "../image-config.ts";
import { digestOf, OCI_INDEX, OCI_MANIFEST } from "../oci.ts";
import { isDigest } from "../reference.ts";
import { createSharedWork } from "../shared-work.ts";
import type { Remote, Repository } from "./client.ts";
import { REMEDIES, RegistryFailure, wrongData } from "./failure.ts";
import { readBody } from "./transport.ts";

export const MAX_DOCUMENT_BYTES = 8 << 20;

const headers = {
  accept: [
    OCI_INDEX,
    OCI_MANIFEST,
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
    "*/*",
  ].join(", "),
};

const remedyIfLate = REMEDIES.slowCache;

export type Documents = {
  /** Asks the registry for the digest of an image, also if its name has one. */
  resolve(remote: Remote): Promise<string>;
  read(remote: Remote, kind: "manifests" | "blobs", digest: string): Promise<Buffer>;
};

const statusOf = (error: unknown): number | undefined =>
  error instanceof RegistryFailure ? error.details.status : undefined;

/** A captive portal answers everything with a page, whose digest must not become the version of a service. */
const requireManifest = (bytes: Buffer, { url }: Answer): void => {
  const manifest = asObject(attempt(() => JSON.parse(bytes.toString())));
  // Its digest is not that of its bytes, so this can't wait for manifest.ts.
  if (manifest.schemaVersion === 1)
    throw new RegistryFailure("invalid", "its manifest has the obsolete schema 1", "Build and push the image again");
  if (!(manifest.schemaVersion || manifest.layers || manifest.manifests))
    throw new RegistryFailure("unavailable", `the answer of ${url.host} is not a manifest`, REMEDIES.network);
};

/** @param stored returns a blob of the image store, unless it is missing or larger */
export const createDocuments = (stored: (digest: string, maxBytes: number) => Buffer | undefined): Documents => {
  const cache = new LRUCache<string, Buffer>({
    max: 2_000,
    maxSize: MAX_DOCUMENT_BYTES,
    sizeCalculation: (bytes) => bytes.length || 1,
  });

  const share = createSharedWork<Buffer>();

  const get = async ({ request }: Repository, kind: string, version: string): Promise<Buffer> => {
    const answer = await request(`${kind}/${version}`, { headers, remedyIfLate });
    const bytes = await readBody(answer, MAX_DOCUMENT_BYTES);
    if (kind === "manifests") requireManifest(bytes, answer);
    const digest = digestOf(bytes);
    if (isDigest(version) && digest !== version)
      throw wrongData(`the registry has sent ${digest} instead of ${version}`);
    cache.set(digest, bytes);
    return bytes;
  };

  const resolveByGet = async (repository: Repository): Promise<string> =>
    digestOf(await get(repository, "manifests", repository.version));

  const resolveByHead = async (repository: Repository): Promise<string> => {
    const { version, request } = repository;
    try {
      const answer = await request(`manifests/${version}`, { method: "HEAD", headers, remedyIfLate });
      answer.discard();
      const digest = String(answer.headers["docker-content-digest"]);
      if (isDigest(version) ? digest === version : isDigest(digest)) return digest;
    } catch (error) {
      // Some registries don't know HEAD. Of the others, only the answer to GET has the reason.
      if (statusOf(error) === undefined || (error as RegistryFailure).details.retry) throw error;
    }
    return resolveByGet(repository);
  };

  return {
    resolve: (remote) =>
      remote.run(resolveByHead).catch((error) => {
        // The body says which limit was reached.
        if (statusOf(error) === 429) return remote.run(resolveByGet, { budgetMs: 0 });
        throw error;
      }),
    async read(remote, kind, digest) {
      const known = cache.get(digest) ?? stored(digest, MAX_DOCUMENT_BYTES);
      if (known !== undefined && digestOf(known) === digest) return known;
      let isOwn = false;
      const request = (): Promise<Buffer> => {
        isOwn = true;
        return remote.run((repository) => get(repository, kind, digest));
      };
      // The failure of another caller may be due to its credentials, or to its cancellation.
      return share(`${remote.key} ${digest}`, remote.signal, request).catch((error) =>
        isOwn ? Promise.reject(error) : request(),
      );
    },
  };
};
