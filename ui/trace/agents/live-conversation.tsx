/**
 * The conversation view, extended with the features that saved traces lack: the cost, and loading the rest of a large
 * trace.
 */
import { pluralize } from '../../format.ts';
import type { VisualizationProps } from '../waterfall-view.tsx';
import { ConversationPanel } from './conversation.tsx';
import { CostSummary } from './cost.tsx';

export function LiveConversation(props: VisualizationProps) {
  const { state } = props;
  const trace = state.loaded.value?.trace;
  const unreadCount = state.run.value?.left ?? 0;
  if (trace === undefined || state.run.value == null)
    return (
      <p class="conversation page quiet">
        {state.run.value === null ? 'No agent called a model or a tool in this trace.' : 'Reading the conversation'}
      </p>
    );
  const { originNs, extentNs } = trace;
  const timeRange = { from: `${originNs}`, to: `${originNs + BigInt(Math.ceil(extentNs)) + 1n}` };
  return (
    <ConversationPanel
      {...props}
      header={
        <>
          <p class="quiet">
            <CostSummary traceIds={[state.traceId]} {...timeRange} />
          </p>
          {unreadCount === 0 ? null : (
            <p class="warn">
              This trace is large: {pluralize(unreadCount, 'later span')} {unreadCount === 1 ? 'is' : 'are'} not read
              yet. <button onClick={() => void state.loadAgentRun(Infinity)}>read all</button>
            </p>
          )}
        </>
      }
    />
  );
}
