/** The conversation view, with the features that need a node: the cost, and loading the rest of a large trace. */
import { pluralize } from '../../format.ts';
import type { VisualizationProps } from '../waterfall-view.tsx';
import { Conversation } from './conversation.tsx';
import { Cost } from './cost.tsx';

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
  const { originNs, lengthNs } = trace;
  const timeRange = { from: `${originNs}`, to: `${originNs + BigInt(Math.ceil(lengthNs)) + 1n}` };
  return (
    <Conversation
      {...props}
      header={
        <>
          <p class="quiet">
            <Cost traceIds={[state.traceId]} {...timeRange} />
          </p>
          {unreadCount === 0 ? null : (
            <p class="warn">
              This trace is large: {pluralize(unreadCount, 'later span')} {unreadCount === 1 ? 'is' : 'are'} not read
              yet. <button onClick={() => void state.loadRun(Infinity)}>read all</button>
            </p>
          )}
        </>
      }
    />
  );
}
