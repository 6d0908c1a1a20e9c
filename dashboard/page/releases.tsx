// What was deployed to a stack, by whom, and how it ended.
import { duration } from "#diagnosis/records/text.ts";
import type { ReleaseRow } from "../model/answers.ts";
import { useAnswer } from "./answer.ts";
import { Head, Missing } from "./parts.tsx";
import { now } from "./store.ts";
import { type Column, Table } from "./table.tsx";

const LOOKS: Readonly<Record<string, string>> = { deploying: "change", failed: "wrong", "rolled back": "wrong" };

const COLUMNS: readonly Column<ReleaseRow>[] = [
  { title: "Release", cell: ({ id }) => <b>{id}</b> },
  { title: "Status", cell: ({ status }) => <span class={LOOKS[status]}>{status}</span> },
  { title: "Deployed", cell: ({ at }) => <span class="faint">{duration(now.value - at)} ago</span> },
  { title: "User", cell: ({ user }) => user },
  { title: "Changes", kind: "wrap", cell: ({ changes }) => <span class="muted">{changes}</span> },
  { title: "Message", kind: "wrap", cell: ({ message }) => message },
];

export const Releases = ({ stack }: { stack: string }) => {
  const answer = useAnswer<readonly ReleaseRow[]>(`releases?stack=${encodeURIComponent(stack)}`, true);
  if (answer === undefined) return null;
  if (typeof answer === "string") return <Missing>{answer}</Missing>;
  return (
    <section id="releases">
      <Head title="Releases" text={answer.length === 0 ? "none yet" : "newest first"} />
      {answer.length > 0 && <Table rows={answer} columns={COLUMNS} />}
    </section>
  );
};
