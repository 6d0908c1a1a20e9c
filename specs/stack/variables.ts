// Replaces the variables in a stack file, before files are merged: `ports` of two files are compared by their values.
import { ownValue } from "#base/own-value.ts";
import { interpolate, type Unset, type Variables } from "#specs/stack/interpolate.ts";
import type { Child, Node, TextNode } from "#specs/stack/node.ts";

export const isUnresolved = ({ problem, unset }: TextNode): boolean => problem !== undefined || unset !== undefined;

const withValues = (node: TextNode, variables: Variables): TextNode => {
  if (!node.text.includes("$")) return node;
  const unset: Unset[] = [];
  let problem: TextNode["problem"];
  const text = interpolate(node.text, variables, {
    fail: (reason, remedy) => {
      problem ??= { reason, remedy };
    },
    unset: (variable) => unset.push(variable),
  });
  if (problem !== undefined) return { ...node, problem };
  return unset.length > 0 ? { ...node, unset } : { ...node, text };
};

/**
 * A copy of the tree in which all values have their variables replaced, but not the keys. Problems are noted in the
 * nodes, because they don't matter in parts of the file that are not used.
 */
export const replaceVariables = (root: Node, variables: Variables): Node => {
  // Nodes of aliases are shared, and stay so.
  const replaced = new Map<Node, Node>();
  const inChild = (child: Child): Child => ({ ...child, node: replace(child.node) });
  const convert = (node: Node): Node => {
    if (node.kind === "text") return withValues(node, variables);
    if (node.kind === "list") return { ...node, items: node.items.map(inChild) };
    return { ...node, entries: new Map([...node.entries].map(([key, child]) => [key, inChild(child)])) };
  };
  const replace = (node: Node): Node => {
    const result = replaced.get(node) ?? convert(node);
    replaced.set(node, result);
    return result;
  };
  return replace(root);
};

/**
 * The value of `environment` of a service, in which names without a value have that of the user's variable. So the merged
 * file has the same meaning in another environment.
 */
export const withInherited = (environment: Child, variables: Variables): Child => {
  const { node } = environment;
  const textNode = (text: string): TextNode => ({ kind: "text", text, isNull: false });
  if (node.kind === "list") {
    const items = node.items.map((item): Child => {
      const name = item.node.kind === "text" ? item.node.text : "";
      const value = ownValue(variables, name);
      return value === undefined ? item : { ...item, node: textNode(`${name}=${value}`) };
    });
    return { ...environment, node: { ...node, items } };
  }
  if (node.kind === "text") return environment;
  const entries = [...node.entries].map(([name, child]): [string, Child] => {
    const value =
      child.node.kind === "text" && child.node.isNull && !child.node.tag ? ownValue(variables, name) : undefined;
    return [name, value === undefined ? child : { ...child, node: textNode(value) }];
  });
  return { ...environment, node: { ...node, entries: new Map(entries) } };
};
