/**
 * The conversation view, extended with the features that saved traces lack: Markdown, the cost, and loading the rest of
 * a large trace.
 */
import { pluralize } from '../../format.ts';
import { quoteQueryString } from '../../search-box/query-syntax.ts';
import { buildSearchLink } from '../values/attribute-links.ts';
import type { VisualizationProps } from '../waterfall-view.tsx';
import type { MessageFeatures } from './content-view.tsx';
import { ConversationPanel } from './conversation.tsx';
import { CostSummary } from './cost.tsx';
import { Markdown } from './markdown.tsx';

const maxQueryChars = 200;
const features: MessageFeatures = {
  Markdown,
  buildLink: (json, node) =>
    buildSearchLink(`text:${quoteQueryString(json.getText(json.getLeaves(node, 1)[0] ?? node, maxQueryChars))}`),
};

export function LiveConversation(props: VisualizationProps) {
  const { state } = props;
  const trace = state.loaded.value?.trace;
  const unreadCount = state.run.value?.left ?? 0;
  if (trace === undefined || state.run.value == null)
    return (
      <p class="conversation page quiet">
        {state.run.value === null ? 'This trace has no model or tool calls.' : 'Loading conversation…'}
      </p>
    );
  const { originNs, extentNs } = trace;
  const timeRange = { from: `${originNs}`, to: `${originNs + BigInt(Math.ceil(extentNs)) + 1n}` };
  return (
    <ConversationPanel
      {...props}
      features={features}
      header={
        <>
          <p class="quiet">
            <CostSummary traceIds={[state.traceId]} {...timeRange} />
          </p>
          {unreadCount === 0 ? null : (
            <p class="warn">
              This trace is large: {pluralize(unreadCount, 'later span has', 'later spans have')} not been loaded.{' '}
              <button onClick={() => void state.loadAgentRun(Infinity)}>Load all</button>
            </p>
          )}
        </>
      }
    />
  );
}
