// Secrets and configs, which have the same operations.
import { versionOf, withObject } from "#engine-api/http/objects.ts";
import { filtersOf } from "#engine-api/http/query.ts";
import type { Route } from "#engine-api/http/route.ts";
import { noteListedConfigs } from "#engine-api/routes/stack-removal.ts";
import { fileFromDocker, fileToDocker } from "#engine-api/translate/files.ts";
import { apiFilters } from "#specs/filters.ts";

const routesOf = (kind: "secret" | "config"): readonly Route[] => {
  const secret = kind === "secret";
  return [
    {
      method: "GET",
      path: `/${kind}s`,
      async handle(call, { control }) {
        const { query } = call;
        if (!secret) noteListedConfigs(call);
        const { names = [], ...others } = Object.fromEntries(filtersOf(query, ["id", "label", "name", "names"]));
        const { files } = await control.listFiles({ secret, filters: apiFilters(new Map(Object.entries(others))) });
        // Docker's filter `names` compares whole names.
        const isNamed = (name = ""): boolean => names.length === 0 || names.includes(name);
        return { body: files.filter(({ spec }) => isNamed(spec?.annotations?.name)).map(fileToDocker) };
      },
    },
    {
      method: "GET",
      path: `/${kind}s/{id}`,
      async handle({ params }, { control }) {
        const { file } = await withObject(kind, params.id!, () => control.getFile({ secret, ref: params.id! }));
        return { body: fileToDocker(file!) };
      },
    },
    {
      method: "POST",
      path: `/${kind}s/create`,
      async handle({ body }, { control }) {
        const { file } = await control.createFile({ spec: fileFromDocker(await body(), secret) });
        return { status: 201, body: { ID: file!.id } };
      },
    },
    {
      method: "POST",
      path: `/${kind}s/{id}/update`,
      async handle({ params, query, body }, { control }) {
        const spec = fileFromDocker(await body(), secret);
        const request = { ref: params.id!, version: versionOf(kind, query), spec };
        await withObject(kind, params.id!, () => control.updateFile(request));
        return { status: 200 };
      },
    },
    {
      method: "DELETE",
      path: `/${kind}s/{id}`,
      async handle({ params }, { control }) {
        const request = { secret, ref: params.id!, ...(secret && { mayBeWithStack: true }) };
        await withObject(kind, params.id!, () => control.removeFile(request));
        return {};
      },
    },
  ];
};

export const fileRoutes: readonly Route[] = [...routesOf("secret"), ...routesOf("config")];
