/** What AI agents used: calls, failures, tokens and cost, by model, agent, tool or user. */
import { useSignal } from '@preact/signals';
import { useMemo, useRef } from 'preact/hooks';
import type { UsageAnswer } from '../../../src/common/http-answers.ts';
import { replaceParameters, navigate, currentLocation } from '../../router.ts';
import { getJson } from '../../api.ts';
import type { ChartCursor } from '../../charts/time-chart.tsx';
import { formatClock, toMs } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { copyPeriodLink, getPeriod, buildTracesLink } from '../../shared/period.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { Head, useAgentsBox } from './head.tsx';
import { type Kind, queryFor, rowsOf, totalOf } from './rows.ts';
import { UsageCharts } from './usage-charts.tsx';
import { inOrder, UsageTable } from './usage-table.tsx';
import { Notes, sentenceOf } from './words.tsx';
import { useRowSelection } from '../../shared/use-row-selection.ts';

export function UsageView({ kind }: { readonly kind: Kind }) {
  const { q = '', sort } = currentLocation.value.parameters;
  const period = getPeriod(currentLocation.value);
  const { value, error, retry } = useRequest(JSON.stringify([q, kind, period.key]), async (stop) => ({
    q,
    kind,
    answer: await getJson<UsageAnswer>('/api/v1/usage', { q, by: kind, ...period.getParameters() }, stop),
  }));
  const rows = useMemo(
    () => (value === null ? [] : inOrder(rowsOf(value.answer.usage), value.kind, sort)),
    [value, sort],
  );
  const cursor = useSignal<ChartCursor | null>(null);
  const body = useRef<HTMLTableSectionElement>(null);
  const [at, select] = useRowSelection(body, rows.length);
  useAgentsBox('Which calls count, for example agent:support service:shop');
  useRowShortcuts(at, select, {
    open: () => {
      const row = rows[at];
      const query =
        value === null || row === undefined ? null : queryFor({ kind: value.kind, value: row.value, q: value.q });
      if (query !== null) navigate(buildTracesLink(query));
    },
    up: () => (q === '' ? navigate('/ui/') : replaceParameters({ q: null })),
    ...(value === null ? {} : { copyLink: () => copyPeriodLink(value.answer.fromMs, endOf(value.answer)) }),
  });
  const searchedTo = value?.answer.searchedTo ?? null;
  const words = searchedTo === null ? period.label : `since ${formatClock(toMs(searchedTo), settings.value.zone)}`;
  return (
    <div class="page">
      <Head
        kind={kind}
        sentence={
          value !== null
            ? sentenceOf(value.kind, totalOf(value.answer.usage), words)
            : error === null
              ? 'Counting tokens'
              : 'The tokens could not be counted.'
        }
      />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value === null || rows.length === 0 ? null : (
        <>
          <UsageCharts answer={value.answer} cursor={cursor} />
          <UsageTable kind={value.kind} rows={rows} sort={sort} q={value.q} at={at} body={body} />
          <Notes kind={value.kind} answer={value.answer} />
        </>
      )}
    </div>
  );
}

const endOf = ({ fromMs, stepMs, overTime }: UsageAnswer): number => fromMs + stepMs * overTime.calls.length;
