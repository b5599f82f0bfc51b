/** The route `/ui/trace/:id`: loads a trace from the node and displays it. */
import { useEffect, useMemo } from 'preact/hooks';
import { replaceParameters, navigate, type ViewProps } from '../router.ts';
import { useSearchBox } from '../search-box/search-box.tsx';
import { defaultSettings, settings } from '../settings.ts';
import { triggerAction } from '../shortcuts.ts';
import { ErrorMessage } from '../shared/error-message.tsx';
import { lazy } from '../shared/lazy.tsx';
import { lastListUrl } from '../views/traces/list-position.ts';
import { TraceActions } from './trace-actions.tsx';
import type { LiveFeatures } from './live-features.ts';
import { MinimapView } from './minimap-view.tsx';
import { estimateNamesWidthPx } from './names-width.ts';
import { TraceReader } from './trace-reader.ts';
import { TraceState } from './trace-state.ts';
import { buildConversationLink } from './agents/story-link.ts';
import { TraceViewer } from './trace-page.tsx';

const views = {
  flame: lazy(async () => (await import('./flame/flame-graph.tsx')).FlameGraph),
  events: lazy(async () => (await import('./events/event-list.tsx')).EventList),
  conversation: lazy(async () => (await import('./agents/live-conversation.tsx')).LiveConversation),
};
const TraceNotFound = lazy(async () => (await import('./trace-not-found.tsx')).TraceNotFound);
/** Always mounted, so it loads right after the first paint, before a span is selected. */
const LiveDetailsPanel = lazy(async () => (await import('./live-details-panel.tsx')).LiveDetailsPanel);
const liveFeatures: LiveFeatures = { Minimap: MinimapView, buildConversationLink };

export function TraceView({ path }: ViewProps) {
  const traceId = path['id'] ?? '';
  const [state, reader] = useMemo(() => {
    const traceReader = new TraceReader(traceId, {
      onTrace: (loaded) => traceState.setTrace(loaded),
      onError: (error) => (traceState.error.value = error),
    });
    const traceState = new TraceState(traceId, traceReader);
    return [traceState, traceReader] as const;
  }, [traceId]);
  useEffect(() => () => state.close(), [state]);
  useSearchBox({
    label: 'Find in this trace, or paste a trace ID',
    text: state.searchText.value,
    onType: (text) => replaceParameters({ find: text === '' ? null : text }),
    onEnter: () => triggerAction('nextMatch'),
    hasMatch: async (text) => state.loaded.peek() !== null && (await reader.find(text)).includes(1),
  });
  const loaded = state.loaded.value;
  const error = state.error.value;
  const errorMessage = error === null ? null : <ErrorMessage error={error} retry={() => location.reload()} />;
  if (loaded === null && error?.code === 'not-found')
    return (
      <div class="page">
        <TraceNotFound traceId={traceId} error={error} />
      </div>
    );
  if (loaded === null) return <div class="page">{errorMessage ?? <p class="quiet appears">Loading trace…</p>}</div>;
  // The name column fits the names, unless the user has resized it.
  const isFitted = settings.value.namesWidth === defaultSettings.namesWidth;
  const fittedWidth = isFitted ? `min(${estimateNamesWidthPx(loaded.trace)}px, 45%)` : '0px';
  return (
    <div style={{ display: 'contents', '--fitted-names': fittedWidth }}>
      {errorMessage}
      <TraceViewer
        state={state}
        loaded={loaded}
        actions={<TraceActions id={traceId} loaded={loaded} reader={reader} />}
        views={views}
        details={LiveDetailsPanel}
        liveFeatures={liveFeatures}
        onLeave={() => navigate(lastListUrl.peek())}
      />
    </div>
  );
}
