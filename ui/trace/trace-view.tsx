/** One trace, as the node has it. */
import { useEffect, useMemo } from 'preact/hooks';
import { replaceParameters, navigate, type ViewProps } from '../router.ts';
import { buildRequestPath } from '../api.ts';
import { useSearchBox } from '../search-box/search-box.tsx';
import { triggerAction } from '../shortcuts.ts';
import { ErrorMessage } from '../shared/error-message.tsx';
import { lazy } from '../shared/lazy.tsx';
import { TraceActions } from './trace-actions.tsx';
import type { LiveFeatures } from './live-features.ts';
import { buildLogLink } from './log-link.ts';
import { TraceReader } from './reader.ts';
import { Slowness } from './slowness.tsx';
import { TraceState } from './state.ts';
import { TracePage } from './trace-page.tsx';

const LiveConversation = lazy(async () => (await import('./agents/live-conversation.tsx')).LiveConversation);
const live: LiveFeatures = {
  Flame: lazy(async () => (await import('./flame/flame-graph.tsx')).FlameGraph),
  buildLogLink,
  Logs: lazy(async () => (await import('./logs/span-logs.tsx')).SpanLogs),
  Links: lazy(async () => (await import('./links/span-links.tsx')).SpanLinks),
  Slowness,
};

export function TraceView({ path }: ViewProps) {
  const id = path['id'] ?? '';
  const [state, reader] = useMemo(() => {
    const address = buildRequestPath(`/api/v1/traces/${encodeURIComponent(id)}`);
    const its = new TraceReader(address, {
      onTrace: (opened) => made.open(opened),
      onError: (error) => (made.error.value = error),
    });
    const made = new TraceState(id, its);
    return [made, its] as const;
  }, [id]);
  useEffect(() => () => state.close(), [state]);
  useSearchBox({
    label: 'Find in this trace, or paste a trace id',
    text: state.find.value,
    onType: (text) => replaceParameters({ find: text === '' ? null : text }),
    onEnter: () => triggerAction('nextMatch'),
  });
  const opened = state.opened.value;
  const error = state.error.value;
  const failure = error === null ? null : <ErrorMessage error={error} retry={() => location.reload()} />;
  if (opened === null) return <div class="page">{failure ?? <p class="quiet appears">Reading the trace</p>}</div>;
  return (
    <>
      {failure}
      <TracePage
        state={state}
        opened={opened}
        actions={<TraceActions id={id} loaded={opened} reader={reader} />}
        conversation={LiveConversation}
        live={live}
        leave={() => navigate('/ui/')}
      />
    </>
  );
}
