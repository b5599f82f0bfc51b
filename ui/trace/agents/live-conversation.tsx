/** The conversation of a trace, with what only a node knows: what it cost, and the rest of a large one. */
import { pluralize } from '../../format.ts';
import type { DrawingProps } from '../rows-view.tsx';
import { Conversation } from './conversation.tsx';
import { Cost } from './cost.tsx';

export function LiveConversation(props: DrawingProps) {
  const { state } = props;
  const trace = state.opened.value?.trace;
  const left = state.run.value?.left ?? 0;
  if (trace === undefined || state.run.value == null)
    return (
      <p class="conversation page quiet">
        {state.run.value === null ? 'No agent called a model or a tool in this trace.' : 'Reading the conversation'}
      </p>
    );
  const { originNs, lengthNs } = trace;
  const time = { from: `${originNs}`, to: `${originNs + BigInt(Math.ceil(lengthNs)) + 1n}` };
  return (
    <Conversation
      {...props}
      more={
        <>
          <p class="quiet">
            <Cost traceIds={[state.traceId]} {...time} />
          </p>
          {left === 0 ? null : (
            <p class="warn">
              This trace is large: {pluralize(left, 'later span')} {left === 1 ? 'is' : 'are'} not read yet.{' '}
              <button onClick={() => void state.readRun(Infinity)}>read all</button>
            </p>
          )}
        </>
      }
    />
  );
}
