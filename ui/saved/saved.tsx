/**
 * Entry point of a saved trace file: the viewer from ui/trace, with one embedded trace. Everything runs on the main
 * thread, because browsers do not start workers from local files.
 */
import '../base.css';
import '../shell/common.css';
import '../search-box/search-box.css';
import { render } from 'preact';
import { useRef } from 'preact/hooks';
import { replaceParameters, parseLocation, currentLocation, formatUrl, withParameters } from '../router.ts';
import { assignedColors, watchTheme } from '../colors.ts';
import { formatTime } from '../format.ts';
import { triggerAction, commonShortcuts, installShortcuts, traceShortcuts, useShortcuts } from '../shortcuts.ts';
import { persistSettings, settings } from '../settings.ts';
import { toggleUtc } from '../time-zone.ts';
import { toastMessage } from '../shell/clipboard.ts';
import { HelpDialog, isHelpOpen } from '../shell/help.tsx';
import { ConversationPanel } from '../trace/agents/conversation.tsx';
import { DetailsPanel } from '../trace/details-panel.tsx';
import { decodeSpanDetails } from '../trace/span-details.ts';
import { EventList } from '../trace/events/event-list.tsx';
import { createSpanFinder } from '../trace/find-spans.ts';
import { FlameGraph } from '../trace/flame/flame-graph.tsx';
import { analyzeTrace } from '../trace/analyze-trace.ts';
import { SpanColumnTable } from '../trace/span-columns.ts';
import { TraceState } from '../trace/trace-state.ts';
import { TraceViewer } from '../trace/trace-page.tsx';
import type { SavedTrace } from './saved-trace.ts';

function SavedTracePage({ saved, state }: { readonly saved: SavedTrace; readonly state: TraceState }) {
  const inputRef = useRef<HTMLInputElement>(null);
  useShortcuts(
    {
      focusSearch: () => inputRef.current?.select(),
      zone: toggleUtc,
      help: () => (isHelpOpen.value = true),
    },
    { isFallback: true },
  );
  const loaded = state.loaded.value;
  if (loaded === null) return null;
  const { zone } = settings.value;
  return (
    <>
      <header class="bar">
        <b>Quorate</b>
        <span class="quiet">
          Saved {formatTime(saved.savedMs, zone, { date: true, fraction: false })} from {saved.from}
        </span>
        <form
          class="box"
          role="search"
          onSubmit={(event) => {
            event.preventDefault();
            inputRef.current?.blur();
            triggerAction('nextMatch');
          }}
        >
          <input
            ref={inputRef}
            type="text"
            value={state.searchText.value}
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
        <TraceViewer
          state={state}
          loaded={loaded}
          views={{ flame: FlameGraph, events: EventList, conversation: ConversationPanel }}
          details={DetailsPanel}
          onLeave={() => undefined}
        />
      </main>
      <HelpDialog />
      <div role="status">{toastMessage.value === '' ? null : <div class="toast">{toastMessage.value}</div>}</div>
    </>
  );
}

/**
 * Some browsers do not let a local file change its URL. Everything still works, except for linking to the current view.
 */
function ignoreHistoryErrors(): void {
  const originalReplaceState = history.replaceState.bind(history);
  history.replaceState = (...args) => {
    try {
      originalReplaceState(...args);
    } catch {
      // The URL stays unchanged.
    }
  };
}

/** Opens links to other traces on the node and in the tenant that this trace was saved from. */
function redirectLinksToNode({ from: nodeUrl, parameters }: SavedTrace): void {
  document.addEventListener('click', (event) => {
    const path = event.target instanceof Element ? event.target.closest('a')?.getAttribute('href') : null;
    if (path?.startsWith('/ui/') !== true) return;
    event.preventDefault();
    const target = withParameters(parseLocation(path), {
      tenant: parameters['tenant'] ?? null,
      timeZone: settings.peek().zone,
    });
    open(nodeUrl + formatUrl(target), '_blank', 'noopener');
  });
}

async function startViewer(): Promise<void> {
  const savedTrace = JSON.parse(document.querySelector('#saved')?.textContent ?? '') as SavedTrace;
  persistSettings();
  watchTheme();
  installShortcuts(commonShortcuts, traceShortcuts);
  ignoreHistoryErrors();
  redirectLinksToNode(savedTrace);
  const initialLocation = parseLocation(location.href);
  currentLocation.value =
    Object.keys(initialLocation.parameters).length > 0
      ? initialLocation
      : { ...initialLocation, parameters: savedTrace.parameters };

  const compressedBytes = Uint8Array.from(atob(savedTrace.spans), (character) => character.charCodeAt(0));
  const stream = new Blob([compressedBytes]).stream().pipeThrough(new DecompressionStream('gzip'));
  const columns = new SpanColumnTable();
  columns.addPage(new Uint8Array(await new Response(stream).arrayBuffer()));
  const loaded = { ...analyzeTrace(columns, savedTrace.source, true), title: savedTrace.title };
  assignedColors.value = new Map(savedTrace.colors);
  const findSpans = createSpanFinder(columns);
  const state = new TraceState(savedTrace.id, {
    getDetails: async (span) => decodeSpanDetails(columns, span),
    find: async (text) => findSpans(text),
    getAgentRun: async () => savedTrace.run,
    close: () => undefined,
  });
  state.setTrace(loaded);
  document.title = `${savedTrace.title} · Quorate`;
  render(<SavedTracePage saved={savedTrace} state={state} />, document.body);
}

void startViewer();
