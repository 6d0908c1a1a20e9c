// Gives containers what their links on the default network promise: lines in /etc/hosts, and variables.

import { environment } from "#node-agent/tasks/reconcile/container-spec.ts";
import { editHosts, withLinkLines } from "#node-agent/tasks/reconcile/etc-files.ts";
import type { TaskContext } from "#node-agent/tasks/reconcile/task-context.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import type { Task } from "#proto/gen/types.ts";
import { isStandalone } from "#proto/model/task.ts";
import { defaultLinks, type Link, linkAddresses, linkHosts, linkVariables } from "#specs/container/links.ts";

export const createLinks = ({ tasksDir, entries, view, imageOf, logger }: TaskContext) => {
  const namedLinks = (task: Task) => Object.entries(defaultLinks(task, view().networks) ?? {});
  const linkTo = (alias: string, linked: Task): Link => ({
    alias,
    linked,
    addresses: linkAddresses(linked, view().networks),
  });

  /** Links to removed containers are left out. */
  const linksOf = (task: Task): Link[] =>
    namedLinks(task).flatMap(([alias, name]) => {
      const linked = [...entries.values()].findLast((entry) => entry.assigned && entry.task.name === name);
      return linked === undefined ? [] : [linkTo(alias, linked.task)];
    });

  const write = ({ id }: Task, link: Link): void => {
    try {
      editHosts(taskPaths(tasksDir, id), (file) => withLinkLines(file, link.alias, linkHosts(link)));
    } catch (error) {
      logger.error("failed to write a link to /etc/hosts", { task: id, error });
    }
  };

  return {
    /** The variables of a container's links, as NAME=value. */
    variables: (task: Task): string[] =>
      linksOf(task).flatMap((link) => {
        const image = imageOf(link.linked)?.config;
        const env = environment({ env: image?.env ?? [] }, link.linked.spec!.container!.env);
        return linkVariables(task.name, link, image?.exposedPorts ?? [], env);
      }),
    /**
     * Adds a container's links to its new /etc/hosts. Its addresses may have changed, so this also updates the files of the running
     * containers that have a link to it.
     */
    writeHosts(task: Task): void {
      for (const link of linksOf(task)) write(task, link);
      if (!isStandalone(task)) return;
      for (const { task: other, holdsResources } of entries.values())
        for (const [alias, name] of holdsResources ? namedLinks(other) : [])
          if (name === task.name) write(other, linkTo(alias, task));
    },
  };
};
