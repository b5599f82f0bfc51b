/** One trace in a story: an agent's question, tool calls and answer, or a single line for any other trace. */
import '../../trace/agents/speaker.css';
import type { ComponentChildren } from 'preact';
import { formatUrl } from '../../router.ts';
import { pluralize, formatCount, formatDollars, formatDuration } from '../../format.ts';
import { Markdown } from '../../trace/agents/markdown.tsx';
import { describeRewrite, formatTokenStats } from '../../trace/agents/run-summary.ts';
import { getRootDurationNs } from '../traces/trace-duration.ts';
import { getTraceLabel } from '../traces/trace-label.ts';
import { TurnTime } from '../usage/turn-time.tsx';
import { isTurn, summarizeTurn, type StoryTrace } from './turn-summary.ts';

/** Returns a link to the trace, optionally with a span selected. An agent's trace opens in the conversation view. */
export const buildTraceLink = ({ traceId, steps }: StoryTrace, spanId?: string): string =>
  formatUrl({
    path: `/ui/trace/${traceId}`,
    parameters: {
      ...(steps.length === 0 ? {} : { view: 'conversation' }),
      ...(spanId === undefined ? {} : { span: spanId }),
    },
  });

interface TurnRowProps {
  readonly trace: StoryTrace;
  /** The turn number, starting at 1. Ignored unless the trace is an agent's turn. */
  readonly turn: number;
  /** In US dollars, or null if no price is known. */
  readonly cost: number | null;
  readonly isCurrent: boolean;
}

export function TurnRow({ trace, turn, cost, isCurrent }: TurnRowProps) {
  const { startNs, errors: errorCount, spans: spanCount, tokens } = trace;
  const label = getTraceLabel(trace);
  const stats = [
    formatDuration(getRootDurationNs(trace)),
    ...(tokens.read + tokens.written === 0 ? [pluralize(spanCount, 'span')] : formatTokenStats(tokens)),
    ...(cost === null ? [] : [formatDollars(cost)]),
  ];
  return (
    <li class="card turn" aria-current={isCurrent || undefined}>
      <header>
        <h2>
          <a class="plain" href={buildTraceLink(trace)}>
            <bdi>
              {isTurn(trace)
                ? `Turn ${turn}`
                : label === null
                  ? 'Trace without a root span'
                  : `${label.service} ${label.name}`}
            </bdi>
          </a>
        </h2>
        <TurnTime startNs={startNs} />
        {isTurn(trace) || errorCount === 0 ? null : <span class="badge error">✕ {pluralize(errorCount, 'error')}</span>}
        <span class="quiet stats">{stats.join(' · ')}</span>
      </header>
      {isTurn(trace) ? <TurnMessages trace={trace} /> : null}
    </li>
  );
}

function TurnMessages({ trace }: { readonly trace: StoryTrace }) {
  const { question, tools, answer, modelError, evaluations, rewritten: historyRewrite } = summarizeTurn(trace);
  return (
    <>
      {historyRewrite === null ? null : (
        <p class="notice warn">
          ⚠ The history was rewritten before this turn: {describeRewrite(historyRewrite)}. This invalidates the prompt
          cache from that point.
        </p>
      )}
      {question === '' ? null : (
        <Message speaker="User">
          <Markdown name="" text={question} pattern={null} />
        </Message>
      )}
      {tools.length === 0 ? null : (
        <Message speaker="Tools">
          <div class="tool-calls">
            {tools.map(({ spanId, name, error, count }) => (
              <a key={spanId} class={error === null ? undefined : 'error'} href={buildTraceLink(trace, spanId)}>
                {error === null ? '' : '✕ '}
                <bdi>{error === null ? name : `${name}: ${error}`}</bdi>
                {count === 1 ? '' : ` ×${formatCount(count)}`}
              </a>
            ))}
          </div>
        </Message>
      )}
      {answer === '' && modelError === null ? null : (
        <Message speaker="Assistant">
          {answer === '' ? null : <Markdown name="" text={answer} pattern={null} />}
          {modelError === null ? null : <p class="error">✕ {modelError}</p>}
        </Message>
      )}
      {evaluations.map(({ name, score, label }, index) => (
        <Message key={index} speaker="Evaluation">
          {name}: {[score, label].filter((field) => field !== null).join(', ')}
        </Message>
      ))}
    </>
  );
}

function Message({ speaker, children }: { readonly speaker: string; readonly children: ComponentChildren }) {
  return (
    <div class="message" data-speaker={speaker}>
      <span class="speaker">{speaker}</span>
      <div>{children}</div>
    </div>
  );
}
