// Where am I, and is anything wrong?
import { oldData } from "#diagnosis/records/cluster.ts";
import type { SourceName } from "#diagnosis/records/records.ts";
import { duration } from "#diagnosis/records/text.ts";
import { hasToken, interruption, signOut } from "./connection.ts";
import { isPaletteOpen } from "./palette.tsx";
import { linkTo, route, TITLES, VIEWS } from "./route.ts";
import { cluster, findings, now } from "./store.ts";

/** What the page shows of each source. The state is everything. */
const DATA: Readonly<Record<SourceName, string>> = {
  state: "",
  events: "Events are ",
  flows: "Connections are ",
  usage: "CPU, memory and traffic are ",
  drift: "Drift is ",
  probes: "Pings are ",
};

/** How old the data is, if it does not come any more. */
const Age = () => {
  const [old] = cluster.value ? oldData(cluster.value, now.value) : [];
  if (old === undefined) return null;
  const reason = interruption.value || old.reason || "the managers do not answer";
  return (
    <p class="age" role="alert">
      {DATA[old.name]}
      {duration(old.ageMs)} old: {reason}
    </p>
  );
};

const Summary = () => {
  if (cluster.value === undefined) return null;
  const { isComplete } = cluster.value;
  const wrong = findings.value.filter(({ kind }) => kind === "wrong").length;
  // Before everything is read, problems can be missing.
  if (!isComplete && wrong === 0) return null;
  const changing = findings.value.filter(({ kind }) => kind === "change").length;
  const hasAdvice = findings.value.some(({ kind }) => kind === "advice");
  return (
    <>
      <a class={`state ${wrong > 0 ? "wrong" : ""}`} href={linkTo("map")}>
        <i class={`glyph ${wrong > 0 ? "wrong" : "info"}`} />
        {wrong > 0 ? `${wrong} wrong` : "Nothing wrong"}
      </a>
      {changing > 0 && (
        <a class="state wide" href={linkTo("services")}>
          <i class="glyph change" />
          {changing} changing
        </a>
      )}
      {hasAdvice && (
        <a class="state low muted" href={linkTo("map")}>
          <i class="glyph advice" />
          Advice
        </a>
      )}
    </>
  );
};

export const Header = () => (
  <header>
    <div class="top">
      <div class="brand">
        tswarm<span class="wide">{cluster.value?.about?.name}</span>
      </div>
      <nav aria-label="Views">
        {VIEWS.map((view, i) => (
          <a
            key={view}
            href={linkTo(view)}
            aria-current={view === route.value.view ? "page" : undefined}
            title={`Key ${(i + 1) % 10}`}
          >
            {TITLES[view]}
          </a>
        ))}
      </nav>
      <div class="end">
        <Summary />
        <button type="button" class="find" aria-label="Find anything" onClick={() => (isPaletteOpen.value = true)}>
          <span>Find anything</span>
          <kbd>Ctrl K</kbd>
        </button>
        {hasToken() && (
          <button type="button" class="muted" onClick={signOut}>
            Sign out
          </button>
        )}
      </div>
    </div>
    <Age />
  </header>
);
