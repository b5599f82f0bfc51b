/**
 * Adds the cost of model calls to a `MeasureTable`. It counts the calls that the usage report counts. Only a whole trace
 * shows which spans report the same tokens, so the traces with calls are read in a join of their own.
 */
import { nsPerMs } from '../../common/units.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { createGroupValueReader, type SpanGroupValues } from '../values/group-values.ts';
import { ModelCallCounter, toCallSelection } from '../agents/agent-usage.ts';
import type { CallCostEstimator, TraceCall } from '../agents/trace-calls.ts';
import type { RootValues } from '../join/root-values.ts';
import { type JoinEnd, joinTraces } from '../join/trace-join.ts';
import { reportOmittedRecords } from '../records/joined-records.ts';
import { includeRecordedModels, usageReportCondition } from '../language/agent-keywords.ts';
import { getLastFallback, type GroupKey, maxGroupValueCharacters } from '../language/group-key.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import { findGridStep } from '../time/step-grid.ts';
import { createStepsWithin } from '../time/time-steps.ts';
import { caveats, createHashDescriber } from './caveats.ts';
import { costOperand, type MeasureQuery } from './measure-plan.ts';
import type { MeasureTable } from './measure-table.ts';

/** A price times a token count has a rounding error, which would make the sum depend on the order of the calls. */
const costDecimals = 12;

export function tabulateCost(
  view: ReadView,
  { traces, time }: MeasureQuery,
  table: MeasureTable,
  { estimateCost, roots }: { readonly estimateCost: CallCostEstimator; readonly roots: RootValues | undefined },
): Promise<JoinEnd> {
  const { plan } = table;
  const calls = toCallSelection(traces) ?? { condition: getPrimarySpanCondition(traces), traces };
  const readers = plan.keys.map((key) => createCallKeyReader(key, table, roots));
  const steps = createStepsWithin(time, Number((time.toNs - time.fromNs) / nsPerMs) + 1);
  const position = plan.numbers.findIndex(({ operand }) => operand === costOperand);
  const sink: ConstructorParameters<typeof ModelCallCounter>[1] = {
    addCall({ cost, unpriced }, _step, call) {
      if (unpriced.calls > 0) table.caveats.add(caveats.unpricedCalls);
      if (cost === null || !Number.isFinite(cost)) return;
      const rows = table.openRows(
        readers.map((read) => read(call)),
        findGridStep(plan.grid, call.spans[0].startNs),
      );
      table.addAmounts(rows, position, [Number(cost.toFixed(costDecimals))], false);
    },
  };
  const counter = new ModelCallCounter({ calls, steps, by: 'model', estimateCost }, sink, () => true);
  const reports: TraceCondition = {
    kind: 'some',
    spans: { kind: 'and', operands: [includeRecordedModels(calls.condition), usageReportCondition] },
  };
  const query: TraceCondition = calls.traces === null ? reports : { kind: 'and', operands: [reports, calls.traces] };
  return joinTraces({ traces: query, time }, view, {
    isDone: () => table.hasOverflowed,
    *visitTrace(spans, traceId) {
      reportOmittedRecords(spans, view.onOmittedRecords);
      if (roots !== undefined) yield* roots.useTrace(spans);
      yield* counter.add(traceId.toHex(), spans);
    },
    visitRows: (_, rows) => Promise.resolve(rows),
  });
}

/**
 * A call has the model, agent and conversation that the usage report gives it. Any other key comes from the first of its
 * spans that has it.
 */
function createCallKeyReader(
  key: GroupKey,
  table: MeasureTable,
  roots: RootValues | undefined,
): (call: TraceCall<SpanSlice>) => SpanGroupValues {
  const [last, fields, describeHash] = [getLastFallback(key), new SpanFields(), createHashDescriber(key)];
  const keyword = 'keyword' in last && last.keyword !== 'tool' ? last.keyword : null;
  const readers = [
    createGroupValueReader('attribute' in key && keyword !== null ? { attribute: key.attribute } : key, roots?.read),
    createGroupValueReader(key),
  ];
  return (call) => {
    for (const reader of readers) {
      for (const { scope, bytes, start, end } of call.spans.map(({ source }) => source)) {
        fields.read(bytes, start, end);
        const values = reader.read(scope, bytes, fields);
        if (values === null) continue;
        if (!('root' in last)) table.caveats.add(describeHash(scope));
        return values;
      }
      const value = keyword && call[keyword];
      if (value !== null) return value.length > maxGroupValueCharacters ? [] : [value];
    }
    return null;
  };
}
