/** One trace in a story: an agent's question, tool calls and answer, or a single line for any other trace. */
import { useState } from 'preact/hooks';
import { formatUrl } from '../../router.ts';
import { pluralize, formatCount, formatDollars, formatDuration } from '../../format.ts';
import { formatTokenStats } from '../../trace/agents/run-summary.ts';
import { TextValue } from '../../trace/values/text-value.tsx';
import { getRootDurationNs } from '../traces/trace-duration.ts';
import { TurnTime } from '../usage/turn-time.tsx';
import { summarizeTurn, type StoryTrace } from './turn-summary.ts';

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
  /** Numbered from 1. */
  readonly turn: number;
  /** In US dollars, or null if no price is known. */
  readonly cost: number | null;
  readonly isCurrent: boolean;
}

export function TurnRow({ trace, turn, cost, isCurrent }: TurnRowProps) {
  const { startNs, root, errors: errorCount, spans: spanCount, steps, tokens } = trace;
  const { question, tools, answer, modelError, evaluations } = summarizeTurn(trace);
  const isTurn = steps.length > 0;
  const stats = [
    formatDuration(getRootDurationNs(trace)),
    ...(tokens.read + tokens.written === 0 ? [pluralize(spanCount, 'span')] : formatTokenStats(tokens)),
    ...(cost === null ? [] : [formatDollars(cost)]),
  ];
  return (
    <li {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <TurnTime startNs={startNs} />
      <b>
        <a class="plain" href={buildTraceLink(trace)}>
          <bdi>{isTurn ? `turn ${turn}` : (root?.service ?? 'trace')}</bdi>
        </a>
      </b>
      <div class="told">
        {isTurn ? null : (
          <>
            <bdi>{root?.name ?? 'the root is missing'}</bdi>{' '}
            {errorCount === 0 ? null : <span class="error">✕ {pluralize(errorCount, 'error')}</span>}
          </>
        )}
        {question === '' ? null : <Excerpt text={question} />}
        {tools.length === 0 ? null : (
          <p class="quiet">
            {tools.map(({ spanId, name, error, count }, index) => (
              <span key={index}>
                {index === 0 ? '' : ', '}
                {error === null ? (
                  <bdi>{name}</bdi>
                ) : (
                  <a class="error" href={buildTraceLink(trace, spanId)}>
                    ✕ <bdi>{name}</bdi>: {error}
                  </a>
                )}
                {count === 1 ? '' : ` ×${formatCount(count)}`}
              </span>
            ))}
          </p>
        )}
        {answer === '' ? null : <Excerpt text={answer} />}
        {modelError === null ? null : <p class="error">✕ {modelError}</p>}
        {evaluations.map(({ name, score, label }, index) => (
          <p key={index} class="quiet">
            {name} {[score, label].filter((field) => field !== null).join(', ')}
          </p>
        ))}
      </div>
      <span class="quiet">{stats.join(' · ')}</span>
    </li>
  );
}

/** Keeps each turn to a few lines, however long its messages are. */
const maxExcerptChars = 400;

function Excerpt({ text }: { readonly text: string }) {
  const [isOpen, setIsOpen] = useState(text.length <= 2 * maxExcerptChars);
  return (
    <div>
      {isOpen ? (
        <TextValue name="" text={text} pattern={null} />
      ) : (
        <>
          <bdi>{text.slice(0, maxExcerptChars).toWellFormed()}</bdi>…{' '}
          <button class="bare" onClick={() => setIsOpen(true)}>
            show more
          </button>
        </>
      )}
    </div>
  );
}
