// What has changed between the versions of a service.
import { useState } from "preact/hooks";
import type { Version } from "../model/answers.ts";
import { useAnswer } from "./answer.ts";

const Changes = ({ version: { title, author, changes, omitted } }: { version: Version }) => (
  <>
    <h3>{title}</h3>
    {author && <p class="small muted">By {author}</p>}
    {changes.length === 0 && <p class="small muted">The settings are the same.</p>}
    <dl class="changes mono">
      {changes.map(({ field, before, after }) => [
        <dt>{field}</dt>,
        <dd>
          {before && <del>{before}</del>}
          {after && <ins>{after}</ins>}
        </dd>,
      ])}
    </dl>
    {omitted > 0 && <p class="small muted">And {omitted} more.</p>}
  </>
);

/** @param id that of the service */
export const Versions = ({ id }: { id: string }) => {
  // Others may be looking at the screen.
  const [withValues, setWithValues] = useState(false);
  const versions = useAnswer<readonly Version[]>(
    `versions?service=${encodeURIComponent(id)}&values=${withValues}`,
    true,
  );
  if (versions === undefined) return <p class="faint">Reading…</p>;
  if (typeof versions === "string") return <p class="small wrong">{versions}</p>;
  if (versions.length === 0) return <p class="faint">No earlier version is known</p>;
  const hasHidden = versions.some(({ changes }) => changes.some(({ isHidden }) => isHidden));
  return (
    <>
      {versions.map((version) => (
        <Changes key={version.title} version={version} />
      ))}
      {hasHidden && !withValues && (
        <button type="button" class="copy" onClick={() => setWithValues(true)}>
          Show values
        </button>
      )}
      {hasHidden && withValues && (
        <p class="small muted">Viewers can't see these values: they may contain passwords.</p>
      )}
    </>
  );
};
