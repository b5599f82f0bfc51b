/** The controls that define an Explore query. Every change runs the query and adds a history entry. */
import { useLayoutEffect, useRef } from 'preact/hooks';
import { measureSyntax } from '../../../src/common/measures.ts';
import { formatDurationRange, parseDurationRange } from '../../charts/heatmap-grid.ts';
import { currentLocation, pushParameters } from '../../router.ts';
import { SuggestionList, useSuggestions } from '../../search-box/suggestions.tsx';
import { useShortcuts } from '../../shortcuts.ts';
import { setLastCondition } from '../traces/search-period.ts';
import { toPeriodChanges } from './explore-link.ts';
import type { ExploreQuery } from './explore-query.ts';
import { TermChip, TermField } from './term-field.tsx';
import { type KnownAttribute, suggestKeys, suggestMeasures } from './term-suggestions.ts';

const examples = {
  'Traffic by service': { measure: 'rate', by: 'service', chart: 'stacked' },
  'Errors by operation': { measure: 'errors,error_rate', by: 'service,operation', chart: null },
  'p99 by version': { measure: 'p99', by: 'service,version', chart: null },
};

interface QueryBuilderProps {
  readonly query: ExploreQuery;
  readonly attributes: readonly KnownAttribute[];
}

export function QueryBuilder({ query, attributes }: QueryBuilderProps) {
  // The default measure has no chip, so that the first choice replaces it.
  const measures = 'measure' in currentLocation.value.parameters ? query.measures : [];
  useShortcuts({ groupBy: () => document.querySelector<HTMLElement>('#explore-by')?.focus() });
  return (
    <section class="card explore-builder" aria-label="Query">
      <TermField
        id="explore-measure"
        label="Measure"
        placeholder="Span count, or choose p99, sum, errors…"
        terms={measures}
        maxTerms={8}
        hint={`Use ${measureSyntax}.`}
        suggest={(text) => suggestMeasures(attributes, text)}
        onChange={(terms) =>
          pushParameters({
            measure: terms.join(',') || null,
            ...(terms.includes(query.sort) ? {} : { sort: null, order: null }),
          })
        }
      />
      <TermField
        id="explore-by"
        label="Group by"
        placeholder="Service, version or any attribute"
        terms={query.by}
        maxTerms={3}
        hint="Type the name of an attribute."
        suggest={(text) => suggestKeys(attributes, text)}
        onChange={(terms) => pushParameters({ by: terms.join(',') || null, sortKey: null })}
      />
      <ConditionField {...query} />
      {measures.length + query.by.length > 0 ? null : (
        <p class="toolbar footnote">
          Examples:
          {Object.entries(examples).map(([label, changes]) => (
            <button key={label} class="bare" onClick={() => pushParameters(changes)}>
              {label}
            </button>
          ))}
        </p>
      )}
    </section>
  );
}

function ConditionField({ q, over, upTo }: ExploreQuery) {
  const inputRef = useRef<HTMLInputElement>(null);
  const suggestions = useSuggestions(() => inputRef.current, true);
  const { list, selectedIndex } = suggestions;
  const durationLabel = formatDurationRange(parseDurationRange({ over, upTo }));
  useLayoutEffect(() => {
    if (inputRef.current !== null) inputRef.current.value = q;
  }, [q]);
  const apply = (input: HTMLInputElement): void => {
    suggestions.close();
    const text = input.value.trim();
    // The input also loses the focus when the user leaves the view.
    if (text === q || currentLocation.peek().path !== '/ui/explore') return;
    input.value = setLastCondition(text, null);
    pushParameters({ q: input.value || null, ...toPeriodChanges(text) });
  };
  return (
    <div class="explore-field" style={{ '--width': `${Math.max(36, q.length + durationLabel.length + 2)}ch` }}>
      <label htmlFor="explore-where">Where</label>
      <div class="term-box">
        {durationLabel === '' ? null : (
          <TermChip text={durationLabel} onRemove={() => pushParameters({ over: null, upTo: null })} />
        )}
        <input
          ref={inputRef}
          id="explore-where"
          type="text"
          role="combobox"
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          placeholder="All spans, or a query such as kind:server"
          aria-autocomplete="list"
          aria-controls="suggestions"
          aria-expanded={list.length > 0}
          aria-activedescendant={selectedIndex === -1 ? undefined : `suggestion-${selectedIndex}`}
          onInput={suggestions.refresh}
          onFocus={suggestions.refresh}
          onBlur={({ currentTarget }) => apply(currentTarget)}
          onKeyDown={(event) => {
            if (event.isComposing) return;
            if (suggestions.handleKey(event.key)) event.preventDefault();
            else if (event.key === 'Enter') apply(event.currentTarget);
            else if (event.key === 'Escape') event.currentTarget.value = q;
          }}
        />
        <SuggestionList {...suggestions} />
      </div>
    </div>
  );
}
