/**
 * Finds the events and links of a span that met a query's filters. `by()`, `select()`, aggregates and tag values read
 * only those, so that they never report an event or link that the filters excluded.
 */
import { limits } from '../../common/limits.ts';
import type { DecodedEvent, DecodedLink } from '../../otlp/read-trace.ts';
import { type Expression, getEventOrLinkLevel, listFields, type Stage, type TraceqlField } from './ast.ts';
import { createContextExpander, type EvalContext, evaluateExpression } from './evaluate.ts';

type Level = 'event' | 'link';
type EventOrLink = DecodedEvent | DecodedLink;

/** Returns the events or links that meet a stage, or null if the stage does not restrict them for this span. */
type Matcher = (context: EvalContext) => ReadonlySet<EventOrLink> | null;

/**
 * Returns a function that removes from a span the events and links that did not match, if `fields` read them. Those
 * that have values for the leftmost fields come first, so that a reader of one event takes all its values from the same
 * event. `stages` are the pipeline that selected the span.
 */
export function compileMatchNarrower(
  stages: readonly Stage[],
  fields: readonly TraceqlField[],
): (context: EvalContext) => EvalContext {
  const narrowEvents = compileLevelNarrower<DecodedEvent>(stages, fields, 'event');
  const narrowLinks = compileLevelNarrower<DecodedLink>(stages, fields, 'link');
  if (narrowEvents === null && narrowLinks === null) return (context) => context;
  return (context) => {
    const { span } = context;
    const events = narrowEvents?.(span.events, context) ?? span.events;
    const event = narrowEvents === null ? null : (events[0] ?? null);
    const links = narrowLinks?.(span.links, { ...context, event }) ?? span.links;
    return { ...context, span: { ...span, events, links } };
  };
}

/** Like `compileMatchNarrower`, but the function selects the first matching event and link in the context. */
export function compileMatchSelector(
  stages: readonly Stage[],
  fields: readonly TraceqlField[],
): (context: EvalContext) => EvalContext {
  const narrow = compileMatchNarrower(stages, fields);
  return (context) => {
    const { span } = narrow(context);
    return span === context.span ? context : { ...context, event: span.events[0] ?? null, link: span.links[0] ?? null };
  };
}

/** Returns null if no field is at this level. */
function compileLevelNarrower<Item extends EventOrLink>(
  stages: readonly Stage[],
  fields: readonly TraceqlField[],
  level: Level,
): ((items: readonly Item[], context: EvalContext) => readonly Item[]) | null {
  const levelFields = fields.filter((field) => getEventOrLinkLevel(field) === level);
  if (levelFields.length === 0) return null;
  const match = compileMatcher({ kind: 'pipeline', stages }, level);
  return (items, context) => {
    if (items.length <= 1) return items;
    const matches = match(context);
    const ranked = items
      .filter((item) => matches?.has(item) ?? true)
      .map((item) => {
        const itemContext = { ...context, [level]: item };
        const gaps = levelFields.map((field) => Number(evaluateExpression(field, itemContext) === undefined));
        return { item, rank: gaps.join('') };
      });
    return ranked.sort((a, b) => (a.rank < b.rank ? -1 : Number(a.rank > b.rank))).map(({ item }) => item);
  };
}

function compileMatcher(stage: Stage, level: Level): Matcher {
  switch (stage.kind) {
    case 'filter':
      return compileFilterMatcher(stage.expression, level);
    case 'pipeline': {
      const matchers = stage.stages.map((child) => compileMatcher(child, level));
      return (context) => {
        const sets = matchers.map((match) => match(context)).filter((set) => set !== null);
        const all = unite(sets);
        // Separate filters can be met by different events, but one that meets all of them is preferred.
        const common = [...(all ?? [])].filter((item) => sets.every((set) => set.has(item)));
        return common.length > 0 ? new Set(common) : all;
      };
    }
    case 'both':
    case 'either':
    case 'related': {
      const right = compileMatcher(stage.right, level);
      if (stage.kind === 'related' && stage.relation.selects !== 'both') return right;
      const left = compileMatcher(stage.left, level);
      return (context) => unite([left(context), right(context)].filter((set) => set !== null));
    }
    default:
      return () => null;
  }
}

const unite = (sets: readonly ReadonlySet<EventOrLink>[]): ReadonlySet<EventOrLink> | null =>
  sets.length === 0 ? null : new Set(sets.flatMap((set) => [...set]));

function compileFilterMatcher(filter: Expression, level: Level): Matcher {
  const fields = listFields(filter);
  if (!fields.some((field) => getEventOrLinkLevel(field) === level)) return () => null;
  const expand = createContextExpander(fields);
  return (context) => {
    const matches: EvalContext[] = [];
    let testedCount = 0;
    for (const candidate of expand({ ...context, event: null })) {
      if (evaluateExpression(filter, candidate) === true) matches.push(candidate);
      testedCount += 1;
      // The next pair would throw, although the filter itself has found its match within the limit.
      if (testedCount === limits.eventLinkPairsMax) break;
    }
    // If the filter relates links to events, prefer the links of the event that is already selected.
    const paired = context.event === null ? [] : matches.filter(({ event }) => event === context.event);
    const items = (paired.length > 0 ? paired : matches).flatMap((match) => match[level] ?? []);
    return items.length === 0 ? null : new Set(items);
  };
}
