// Lists the tags of a repository, page by page.
import { asArray, asString, parseJsonObject } from "../image-config.ts";
import type { Remote } from "./client.ts";
import { wrongData } from "./failure.ts";
import { httpUrl, readBody } from "./transport.ts";

const MAX_PAGES = 2_000;
const MAX_TOTAL_BYTES = 16 << 20;

export const listTags = async (remote: Remote): Promise<string[]> => {
  const tags = new Set<string>();
  let query = "";
  let room = MAX_TOTAL_BYTES;
  for (let page = 0; page < MAX_PAGES; page++) {
    const { answer, body } = await remote.run(async ({ request }) => {
      const answer = await request(`tags/list${query}`);
      return { answer, body: await readBody(answer, room) };
    });
    room -= body.length;
    for (const tag of asArray(parseJsonObject(body, "tags").tags)) tags.add(asString(tag));
    const next = /<([^<>]*)>\s*;\s*rel="?next/.exec(String(answer.headers.link))?.[1];
    if (next === undefined) return [...tags];
    query = httpUrl(next, answer.url).search;
  }
  throw wrongData(`its list of tags has more than ${MAX_PAGES} pages`);
};
