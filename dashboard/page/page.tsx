import { render } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import { interruption, isSignInNeeded } from "./connection.ts";
import { Events } from "./events.tsx";
import { Findings } from "./findings.tsx";
import { Flows } from "./flows.tsx";
import { focusMain } from "./focus.ts";
import { announcement, Footer } from "./footer.tsx";
import { Header } from "./header.tsx";
import { Inventory } from "./inventory.tsx";
import { listenToKeys } from "./keys.ts";
import { Logs } from "./logs.tsx";
import { MapView } from "./map.tsx";
import { Networks } from "./networks.tsx";
import { Nodes } from "./nodes.tsx";
import { Palette } from "./palette.tsx";
import { Missing } from "./parts.tsx";
import { route, TITLES } from "./route.ts";
import { Routes } from "./routes.tsx";
import { Service } from "./service.tsx";
import { Services } from "./services.tsx";
import { SignIn } from "./sign-in.tsx";
import { Stacks } from "./stacks.tsx";
import { cluster, connect, findings, oldSources } from "./store.ts";

const View = ({ cluster: shown }: { cluster: Cluster }) => {
  const { view, item } = route.value;
  if (view === "map") return <MapView cluster={shown} />;
  if (view === "networks") return <Networks cluster={shown} />;
  if (view === "nodes") return <Nodes cluster={shown} />;
  if (view === "events") return <Events cluster={shown} />;
  if (view === "flows") return <Flows cluster={shown} />;
  if (view === "volumes") return <Inventory cluster={shown} />;
  if (view === "logs") return <Logs cluster={shown} />;
  if (view === "routes") return <Routes cluster={shown} />;
  if (view === "stacks")
    return item === undefined ? <Stacks cluster={shown} /> : <Services cluster={shown} stack={item} />;
  if (item === undefined) return <Services cluster={shown} />;
  const service = shown.services.find(({ name }) => name === item);
  return service ? <Service cluster={shown} service={service} /> : <Missing>There is no service {item}.</Missing>;
};

/** Until everything is read for the first time. Without a leader, there is only what is wrong with the managers. */
const Waiting = () => {
  const reason = interruption.value || cluster.value?.sources.get("state")?.error;
  return (
    <>
      <Missing>{reason || "Reading the cluster…"}</Missing>
      <div class="missing">
        <Findings list={findings.value} />
      </div>
    </>
  );
};

const Page = () => {
  const { view, item, query } = route.value;
  const shown = cluster.value?.isComplete ? cluster.value : undefined;
  const main = useRef<HTMLElement>(null);
  const isFirst = useRef(true);
  useEffect(() => {
    document.title = [item ?? TITLES[view], shown?.about?.name, "tswarm"].filter(Boolean).join(" · ");
  }, [view, item, shown?.about?.name]);
  useLayoutEffect(() => {
    if (!isFirst.current) focusMain();
    isFirst.current = false;
    main.current?.scrollTo(0, 0);
  }, [view, item, query.until]);
  if (isSignInNeeded.value) return <SignIn />;
  return (
    <>
      <button type="button" class="skip" onClick={focusMain}>
        Skip to the content
      </button>
      <div class="page">
        <Header />
        <main ref={main} id="main" tabIndex={-1} data-old={oldSources.value}>
          {shown ? <View cluster={shown} /> : <Waiting />}
        </main>
        <Footer />
      </div>
      <Palette />
      <div role="status" aria-live="polite" class="skip">
        {announcement.value}
      </div>
    </>
  );
};

listenToKeys();
connect();
render(<Page />, document.body);
