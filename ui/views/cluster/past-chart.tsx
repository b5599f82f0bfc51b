/** The last ten minutes on one time axis: who led, who was away, and how many spans were acknowledged. */
import type { Cluster } from '../../cluster-status.ts';
import { computeTimeTicks } from '../../charts/time-ticks.ts';
import { formatCount } from '../../format.ts';
import { settings } from '../../settings.ts';
import { gapsIn, ledBy, msText, type Past, presenceOf, type Stretch } from './past.ts';

const chartHeight = 56;

/** As a share of the whole time. */
const labelWidth = 7;

/** A node that has just started shows less of the past. */
const minutes = [1, 2, 5, 10] as const;

export function PastChart({ past, now }: { readonly past: Past; readonly now: Cluster }) {
  const { stepMs, toMs, sinceMs } = past;
  const shown = minutes.find((count) => count * 60_000 >= toMs - sinceMs) ?? 10;
  const lengthMs = shown * 60_000;
  const spans = past.spans.slice(-lengthMs / stepMs);
  const fromMs = toMs - lengthMs;
  const at = (ms: number): number => (100 * (Math.min(Math.max(ms, fromMs), toMs) - fromMs)) / lengthMs;
  const boxOf = ({ fromMs: begin, toMs: end }: Stretch): { left: string; width: string } => ({
    left: `${at(begin)}%`,
    width: `${at(end) - at(begin)}%`,
  });
  const isSeen = ({ toMs: end }: Stretch): boolean => end > fromMs;
  const most = Math.max(1, ...spans);
  // The last second is not over yet.
  const outline = spans
    .slice(0, -1)
    .map((count, index) => {
      const top = count === 0 ? chartHeight : Math.min(chartHeight - 1, chartHeight * (1 - count / most));
      return `L${index} ${top.toFixed(1)}H${index + 1}`;
    })
    .join('');
  const gaps = gapsIn(past, now.stalledMs).filter(isSeen);
  /** Its label stands before it, because there is no room up to the edge. */
  const isLate = ({ toMs: end }: Stretch): boolean => at(end) > 80;
  return (
    <section class="past" aria-labelledby="past">
      <h2 id="past">
        {shown === 1 ? 'The last minute' : `The last ${shown} minutes`}, as {now.id} saw {shown === 1 ? 'it' : 'them'}
      </h2>
      <div class="lanes">
        {now.members.map(({ id, connected }) => (
          <div key={id} class="lane">
            <span>{id}</span>
            <span class="track">
              {presenceOf(id, past, connected)
                .filter(isSeen)
                .map((stretch) => (
                  <i key={stretch.fromMs} class="here" style={boxOf(stretch)} />
                ))}
              {ledBy(id, past, now.stalledMs)
                .filter(isSeen)
                .map((stretch) => (
                  <i key={stretch.fromMs} class="led" style={boxOf(stretch)} />
                ))}
            </span>
          </div>
        ))}
        <div class="lane">
          <span>
            spans/s{' '}
            <small>
              {now.mode === 'ap' ? 'copied, ' : ''}up to {formatCount(most)}
            </small>
          </span>
          <svg
            class="track"
            viewBox={`0 0 ${spans.length} ${chartHeight}`}
            preserveAspectRatio="none"
            role="img"
            aria-label={`Spans that a majority stored in each second, at most ${formatCount(most)}`}
          >
            <path d={`M0 ${chartHeight}${outline}V${chartHeight}Z`} />
          </svg>
        </div>
        <div class="lane axis" aria-hidden="true">
          <span />
          <span class="track">
            {computeTimeTicks({ from: fromMs, to: toMs - lengthMs / 50 }, 5, settings.value.zone).map(
              ({ atMs: ms, text }) => (
                <span key={ms} style={{ left: `${at(ms)}%` }}>
                  {text}
                </span>
              ),
            )}
          </span>
        </div>
        <div class="gaps" aria-hidden="true">
          {gaps.map((gap, index) => {
            const [from, to] = [at(gap.fromMs), at(gap.toMs)];
            const next = gaps[index + 1];
            // A label needs some room up to the next one, and twice as much if that one comes towards it.
            const room = next === undefined ? Infinity : at(next.fromMs) - from;
            const hasRoom = room > (next !== undefined && isLate(next) ? 2 : 1) * labelWidth;
            return (
              <i
                key={gap.fromMs}
                class={to - from > labelWidth ? 'wide' : isLate(gap) ? 'late' : ''}
                style={boxOf(gap)}
              >
                {hasRoom ? <span>{msText(gap.toMs - gap.fromMs)}</span> : null}
              </i>
            );
          })}
        </div>
      </div>
    </section>
  );
}
