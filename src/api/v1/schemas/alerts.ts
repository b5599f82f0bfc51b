/** The schemas of alert rules, backtests and alert events. */
import { z } from 'zod';
import {
  alertCloseReasons,
  alertGroupKeys,
  alertRuleStates,
  type AlertsResponse,
  type AlertTestResponse,
  alertTransitionStates,
} from '../../../common/alert-types.ts';
import { boolean, hexId, integer, marker, number, object, schemaFor, string, strings } from './object.ts';
import { blockEvent } from './traces.ts';

const identity = {
  alert: [string, 'The name of the rule.'],
  tenant: [string, 'The tenant that the rule reads.'],
} as const;
const kind = [z.enum(['trace', 'threshold']), 'The kind of rule.'] as const;
const description = {
  ...identity,
  labels: [z.record(string, string), 'The labels of the rule.'],
  annotations: [z.record(string, string), 'The annotations of the rule.'],
} as const;
const caveats = {
  unconfirmed: [marker, 'Present if the other cells could not be read. They may hold more spans of the trace.'],
  unreplicated: [strings.optional(), 'The nodes that may have had unreplicated spans.'],
} as const;
const value = [
  number.nullable(),
  'The measure, in the unit of the aggregation API. Null if there are too few spans.',
] as const;

const formattedValue = [string.nullable(), 'The value with its unit, for display.'] as const;
const group = object({
  service: [string.optional(), 'The service of the spans.'],
  version: [string.optional(), 'The version of their service.'],
  model: [string.optional(), 'The model that they called.'],
});
const coverage = {
  examined: [integer, 'The triggers that a trace rule has evaluated, or the spans in one window of a threshold.'],
  lastSeenAtMs: [integer.nullable(), 'When the rule last examined any, in Unix milliseconds. Null if it never has.'],
  unreadable: [integer, 'The examined spans without a usable value, or the traces that could not be read in full.'],
  late: [integer, 'The spans that arrived after all their windows had been evaluated.'],
  warnings: [strings, 'Why the rule may be unable to fire.'],
} as const;

const transition = object({
  ...identity,
  state: [z.enum(alertTransitionStates), 'The new state. `gap` means that some spans could not be evaluated.'],
  timeMs: [integer, 'When the state changed, in Unix milliseconds. For a trace that fires, its deadline.'],
  reason: [z.enum(alertCloseReasons).optional(), 'Why the alert closed.'],
  group: [group.optional(), 'For a rule with `by`, the values of its keys. A key that the spans lack is absent.'],
  count: [integer.optional(), 'How many alerts this closes at once, because retention has removed their trace IDs.'],
  annotations: [z.record(string, string).optional(), 'The annotations that have templates, expanded.'],
  formattedValue: [string.optional(), 'The value with its unit, for display.'],
  traceId: [hexId.optional(), 'The trace, if the transition concerns one.'],
  value: [number.optional(), 'The measure of a threshold rule.'],
  unpricedCalls: [integer.optional(), 'The model calls that a cost omits because they have no price.'],
  ...caveats,
});

const openTrace = object({
  traceId: [hexId, 'The ID of the trace.'],
  firedAtMs: [integer, 'When it fired, in Unix milliseconds.'],
  ...caveats,
});

const groupStatus = object({
  group: [group, 'The values of the keys. A key that the spans lack is absent.'],
  state: [z.enum(['pending', 'firing']), 'A group is `pending` during `for`.'],
  sinceMs: [integer, 'When it started to fire or became pending, in Unix milliseconds.'],
  value,
  formattedValue,
});

const threshold = object({
  condition: [string, 'The `threshold` of the rule.'],
  windowMs: [integer, 'The length of the window.'],
  forMs: [integer, 'How long the condition must hold before the rule fires.'],
  value,
  formattedValue,
  by: [z.array(z.enum(alertGroupKeys)), 'The keys by which the rule groups spans. With any, `value` is null.'],
  groups: [z.array(groupStatus), 'The groups that exceed the threshold.'],
});

const ruleStatus = object({
  ...description,
  kind,
  query: [string, 'The query of the rule.'],
  afterMs: [integer, 'How long the rule waits for late spans.'],
  state: [z.enum(alertRuleStates), 'A rule is `waiting` until its first evaluation, and `pending` during `for`.'],
  sinceMs: [integer.nullable(), 'When the rule started to fire or became pending, in Unix milliseconds.'],
  lagMs: [integer, 'How far evaluation is behind schedule.'],
  error: [string.nullable(), 'Why the latest evaluation failed, or null.'],
  gapAtMs: [integer.nullable(), 'When the rule last reported a gap, in Unix milliseconds.'],
  openTraces: [z.array(openTrace), 'The traces that have fired and still match.'],
  hasOverflow: [boolean, 'Whether more traces have fired than the rule can track.'],
  overflowCount: [integer, 'How many open alerts `openTraces` omits.'],
  ...coverage,
  threshold: [threshold.nullable(), 'Null for a trace rule.'],
});

const deliveryFailure = object({
  target: [string, 'The flag that names the receiver.'],
  error: [string, 'The reason, including the start of the response.'],
  sinceMs: [integer, 'When deliveries began to fail, in Unix milliseconds.'],
});

export const alertList = schemaFor<AlertsResponse>()(
  object({
    rules: [z.array(ruleStatus), 'In the order of the file.'],
    deliveryFailures: [z.array(deliveryFailure), 'The receivers to which the latest delivery failed.'],
    rejectedFile: [
      object({
        node: [string, 'The node that responded.'],
        problem: [string, 'What is wrong with the file. Only a client that reads all tenants gets more than the line.'],
      }).optional(),
      'Present while the node rejects its `--alert-rules` file, and keeps the last valid version.',
    ],
    isStopped: [marker, 'Present while no rule is evaluated, because the node knows no leader.'],
  }),
);

const backtest = object({
  ...identity,
  kind,
  fired: [integer, 'How often the rule would have fired.'],
  ...coverage,
  summary: [string, 'What the test has examined, for display.'],
  transitions: [z.array(transition), 'The first 1,000 transitions. For a trace rule, only the firings.'],
  values: [
    z.array(object({ timeMs: [integer, 'The time of the evaluation, in Unix milliseconds.'], value })),
    'The evaluations of a threshold rule.',
  ],
  skipped: [strings, 'What could not be evaluated. The result is complete only if this is empty.'],
});

export const alertTestResult = schemaFor<AlertTestResponse>()(
  object({
    fromMs: [integer, 'The start of the time range, in Unix milliseconds.'],
    toMs: [integer, 'The end of the time range.'],
    rules: [z.array(backtest), 'In the order of the file.'],
  }),
);

export const alertEvent = blockEvent.extend(
  object({
    type: [z.literal('io.quorate.alerts.changed'), 'The event type.'],
    time: [string, 'When the transitions were stored, in RFC 3339.'],
    text: [string, 'A summary for chat systems.'],
    data: [
      object({
        index: [integer, 'The log index of the event.'],
        transitions: [z.array(transition), 'The transitions, in order.'],
        rules: [z.array(object(description)), 'The rules of those transitions.'],
      }),
      'The changes to the alerts of the selected tenants.',
    ],
  }).shape,
);

export const streamEvent = z.union([blockEvent, alertEvent]);

export const blockEventBatch = z.array(streamEvent);
