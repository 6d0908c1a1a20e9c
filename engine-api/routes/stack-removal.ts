// `docker stack rm` removes services one at a time, by name. A service with a restricted route can't go before the one that would
// take over its requests, so its removal is put off until the client asks for the last service of the stack.
//
// No request says that a whole stack goes. But only this command lists the services and then the configs of a stack, and it uses
// one connection.
import type { Socket } from "node:net";
import type { Api, Call } from "#engine-api/http/route.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isOpeningRefusal } from "#proto/model/opening.ts";

type Removal = {
  /** The query that has listed the services. */
  readonly filters: string;
  /** The services that the client has not asked to remove yet. */
  readonly remaining: Set<string>;
  readonly postponed: string[];
  isRecognised: boolean;
};

const removals = new WeakMap<Socket, Removal>();

export const noteListedServices = ({ request, query }: Call, ids: readonly string[]): void => {
  const filters = query.get("filters") ?? "";
  // Other clients keep their connections for many commands.
  if (filters.includes(`"${STACK_LABEL}=`) && request.headers["user-agent"]?.startsWith("Docker-Client/"))
    removals.set(request.socket, { filters, remaining: new Set(ids), postponed: [], isRecognised: false });
};

export const noteListedConfigs = ({ request, query }: Call): void => {
  const removal = removals.get(request.socket);
  if (removal?.filters === query.get("filters")) removal.isRecognised = true;
};

export const removeService = async ({ request }: Call, { control }: Api, id: string): Promise<void> => {
  // A leader of the previous release refuses no removal, and knows no further fields.
  const remove = (ref: string, refs: string[] = []): Promise<unknown> =>
    control.removeService({ ref, together: refs.length > 0 ? { refs } : undefined }).catch((error) => {
      if (!isOpeningRefusal(error)) throw error;
      return control.removeService({ ref, together: { refs }, isFromDocker: true });
    });
  const removal = removals.get(request.socket);
  const isOfWholeStack = removal?.isRecognised && removal.remaining.delete(id);
  if (!isOfWholeStack) return void (await remove(id));
  await remove(id).catch((error) => {
    if (!isOpeningRefusal(error)) throw error;
    removal.postponed.push(id);
  });
  if (removal.remaining.size > 0) return;
  const [first, ...others] = removal.postponed;
  if (first !== undefined) await remove(first, others);
};
