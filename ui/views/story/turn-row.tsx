/** A trace in a story: question, tools and answer of an agent, or one row about anything else. */
import { useState } from 'preact/hooks';
import { formatUrl } from '../../router.ts';
import { pluralize, formatCount, dollarText, formatDuration } from '../../format.ts';
import { formatTokenCounts } from '../../trace/agents/run-summary.ts';
import { TextValue } from '../../trace/values/text-value.tsx';
import { tookNs } from '../traces/took.ts';
import { When } from '../usage/when.tsx';
import { toldOf, type ToldTrace } from './told.ts';

/** An agent's trace opens with what was said. `span`: what is selected there. */
export const traceLink = ({ traceId, steps }: ToldTrace, span?: string): string =>
  formatUrl({
    path: `/ui/trace/${traceId}`,
    parameters: { ...(steps.length === 0 ? {} : { view: 'conversation' }), ...(span === undefined ? {} : { span }) },
  });

interface TurnRowProps {
  readonly trace: ToldTrace;
  /** 1: the first one. */
  readonly turn: number;
  /** US dollars; null: no price is known. */
  readonly cost: number | null;
  readonly isCurrent: boolean;
}

export function TurnRow({ trace, turn, cost, isCurrent }: TurnRowProps) {
  const { startNs, root, errors, spans, steps, tokens } = trace;
  const { question, tools, answer, unanswered, evaluations } = toldOf(trace);
  const isTurn = steps.length > 0;
  const numbers = [
    formatDuration(tookNs(trace)),
    ...(tokens.read + tokens.written === 0 ? [pluralize(spans, 'span')] : formatTokenCounts(tokens)),
    ...(cost === null ? [] : [dollarText(cost)]),
  ];
  return (
    <li {...(isCurrent ? { 'aria-current': 'true' as const } : {})}>
      <When startNs={startNs} />
      <b>
        <a class="plain" href={traceLink(trace)}>
          <bdi>{isTurn ? `turn ${turn}` : (root?.service ?? 'trace')}</bdi>
        </a>
      </b>
      <div class="told">
        {isTurn ? null : (
          <>
            <bdi>{root?.name ?? 'the root is missing'}</bdi>{' '}
            {errors === 0 ? null : <span class="error">✕ {pluralize(errors, 'error')}</span>}
          </>
        )}
        {question === '' ? null : <Short text={question} />}
        {tools.length === 0 ? null : (
          <p class="quiet">
            {tools.map(({ spanId, name, error, count }, index) => (
              <span key={index}>
                {index === 0 ? '' : ', '}
                {error === null ? (
                  <bdi>{name}</bdi>
                ) : (
                  <a class="error" href={traceLink(trace, spanId)}>
                    ✕ <bdi>{name}</bdi>: {error}
                  </a>
                )}
                {count === 1 ? '' : ` ×${formatCount(count)}`}
              </span>
            ))}
          </p>
        )}
        {answer === '' ? null : <Short text={answer} />}
        {unanswered === null ? null : <p class="error">✕ {unanswered}</p>}
        {evaluations.map(({ name, score, label }, index) => (
          <p key={index} class="quiet">
            {name} {[score, label].filter((one) => one !== null).join(', ')}
          </p>
        ))}
      </div>
      <span class="quiet">{numbers.join(' · ')}</span>
    </li>
  );
}

/** A turn is a few lines, however long its texts are. */
const charactersMost = 400;

function Short({ text }: { readonly text: string }) {
  const [isOpen, setIsOpen] = useState(text.length <= 2 * charactersMost);
  return (
    <div>
      {isOpen ? (
        <TextValue name="" text={text} pattern={null} />
      ) : (
        <>
          <bdi>{text.slice(0, charactersMost).toWellFormed()}</bdi>…{' '}
          <button class="bare" onClick={() => setIsOpen(true)}>
            show more
          </button>
        </>
      )}
    </div>
  );
}
