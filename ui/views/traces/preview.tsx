/** The selected trace beside the list: which services took part at which time, and where the time went. */
import type { FoundTrace } from '../../../src/common/http-answers.ts';
import { serviceColour } from '../../colours.ts';
import { counted, durationText } from '../../format.ts';
import { useTrace } from '../../trace/use-trace.ts';
import { failureSentence } from '../../trace/what-failed.ts';
import { waitSentence } from '../../trace/words.ts';
import { tookNs } from './took.ts';

/** People who go through the list quickly do not read each trace. */
const waitMs = 150;

export function Preview({ trace }: { readonly trace: FoundTrace }) {
  const { traceId, startNs, durationNs, root, spans, errors, services } = trace;
  const { opened, error } = useTrace(traceId, { afterMs: waitMs });
  const length = Math.max(1, Number(durationNs));
  return (
    <aside class="preview" aria-label="Preview">
      <h2>
        <bdi>{root === null ? traceId : `${root.service} ${root.name}`}</bdi>
      </h2>
      <p class="quiet">
        {durationText(tookNs(trace))}, {counted(spans, 'span')},{' '}
        <span class={errors > 0 ? 'error' : ''}>{errors > 0 ? `✕ ${counted(errors, 'error')}` : 'no errors'}</span>
      </p>
      {opened === null || opened.failed === null ? null : <p>{failureSentence(opened.trace, opened.failed)}</p>}
      <p class="where">{opened === null ? error?.message : waitSentence(opened.trace, opened.path).text}</p>
      <ul>
        {services.map(([name, from, took]) => (
          <li key={name}>
            <bdi>{name}</bdi>
            <span class="number">{durationText(Number(took))}</span>
            <i
              style={{
                'margin-left': `${Math.min(99, (100 * Number(BigInt(from) - BigInt(startNs))) / length)}%`,
                width: `${(100 * Number(took)) / length}%`,
                background: serviceColour(name),
              }}
            />
          </li>
        ))}
      </ul>
      <p class="quiet">
        <kbd>Enter</kbd> open <kbd>x</kbd> mark <kbd>Space</kbd> close
      </p>
    </aside>
  );
}
