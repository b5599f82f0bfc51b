/**
 * The page in a saved file: the viewer of ui/trace, and the one trace that the file has. All of it runs in the page, because
 * browsers start no workers from files.
 */
import '../base.css';
import '../shell/common.css';
import '../search-box/search-box.css';
import { render } from 'preact';
import { useRef } from 'preact/hooks';
import { replaceParameters, parseLocation, currentLocation } from '../router.ts';
import { watchTheme } from '../colors.ts';
import { formatTime } from '../format.ts';
import { act, commonKeys, listenToKeys, traceKeys, useKeys } from '../keys.ts';
import { rememberSettings, set, settings } from '../settings.ts';
import { notice } from '../shell/copy.ts';
import { Help, helpIsOpen } from '../shell/help.tsx';
import { Conversation } from '../trace/agents/conversation.tsx';
import { detailsOf } from '../trace/details.ts';
import { findSpans } from '../trace/find.ts';
import { openedOf } from '../trace/opened.ts';
import { SpanColumns } from '../trace/span-columns.ts';
import { TraceState } from '../trace/state.ts';
import { mainRoot, nameOf, none } from '../trace/trace.ts';
import { TracePage } from '../trace/trace-page.tsx';
import type { SavedTrace } from './saved-trace.ts';

function Saved({ saved, state }: { readonly saved: SavedTrace; readonly state: TraceState }) {
  const field = useRef<HTMLInputElement>(null);
  useKeys(
    {
      box: () => field.current?.select(),
      zone: () => set({ zone: settings.peek().zone === 'utc' ? 'local' : 'utc' }),
      help: () => (helpIsOpen.value = true),
    },
    { askedLast: true },
  );
  const opened = state.opened.value;
  if (opened === null) return null;
  const { zone } = settings.value;
  return (
    <>
      <header class="bar">
        <b>quorate</b>
        <span class="quiet">
          Trace {saved.id}, saved {formatTime(saved.savedMs, zone, { date: true, fraction: false })} from {saved.from}
        </span>
        <form
          class="box"
          role="search"
          onSubmit={(event) => {
            event.preventDefault();
            field.current?.blur();
            act('nextMatch');
          }}
        >
          <input
            ref={field}
            type="text"
            value={state.find.value}
            aria-label="Find in this trace"
            placeholder="Find in this trace"
            onInput={({ currentTarget }) =>
              replaceParameters({ find: currentTarget.value === '' ? null : currentTarget.value })
            }
          />
          <kbd aria-hidden="true">/</kbd>
        </form>
      </header>
      <main>
        <TracePage state={state} opened={opened} conversation={Conversation} leave={() => undefined} />
      </main>
      <Help />
      <div role="status">{notice.value === '' ? null : <div class="toast">{notice.value}</div>}</div>
    </>
  );
}

/** Some browsers do not let a file change its address. Then everything works but the link to what is seen. */
function keepAddress(): void {
  const replace = history.replaceState.bind(history);
  history.replaceState = (...change) => {
    try {
      replace(...change);
    } catch {
      // See above.
    }
  };
}

/** Searches and other traces are on the node that this one came from. */
function linkToNode(from: string): void {
  document.addEventListener('click', (event) => {
    const path = event.target instanceof Element ? event.target.closest('a')?.getAttribute('href') : null;
    if (path?.startsWith('/ui/') !== true) return;
    event.preventDefault();
    open(from + path, '_blank', 'noopener');
  });
}

async function start(): Promise<void> {
  const saved = JSON.parse(document.querySelector('#saved')?.textContent ?? '') as SavedTrace;
  rememberSettings();
  watchTheme();
  listenToKeys(commonKeys, traceKeys);
  keepAddress();
  linkToNode(saved.from);
  const now = parseLocation(location.href);
  currentLocation.value = Object.keys(now.parameters).length > 0 ? now : { ...now, parameters: saved.parameters };

  const compressed = Uint8Array.from(atob(saved.spans), (character) => character.charCodeAt(0));
  const stream = new Blob([compressed]).stream().pipeThrough(new DecompressionStream('gzip'));
  const columns = new SpanColumns();
  columns.add(new Uint8Array(await new Response(stream).arrayBuffer()));
  const opened = openedOf(columns, saved.source, true);
  const { trace } = opened;
  const state = new TraceState(saved.id, {
    details: async (span) => detailsOf(columns, span),
    find: async (text) => findSpans(columns, text),
    agents: async () => saved.run,
    close: () => undefined,
  });
  state.open(opened);
  const root = mainRoot(trace);
  document.title = `${root === none ? saved.id : nameOf(trace, root)} · Quorate`;
  render(<Saved saved={saved} state={state} />, document.body);
}

void start();
