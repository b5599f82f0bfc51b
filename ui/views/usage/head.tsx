/** What the conversations and the sums have in common: the sentence, the time, and what is listed. */
import type { ComponentChildren } from 'preact';
import { pushParameters, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { lastOf, withLast } from '../traces/last.ts';
import { meantText } from './conversation-rows.ts';
import { type Kind, kinds } from './rows.ts';

interface HeadProps {
  readonly kind: Kind;
  readonly sentence: string;
  /** More buttons. */
  readonly children?: ComponentChildren;
}

export function Head({ kind, sentence, children }: HeadProps) {
  return (
    <>
      <header class="head">
        <h1 class="sentence">{sentence}</h1>
        <PeriodButtons />
      </header>
      <div class="choices" role="group" aria-label="What is listed">
        {Object.entries(kinds).map(([one, word]) => (
          <button
            key={one}
            aria-pressed={one === kind}
            onClick={() => pushParameters({ by: one === 'conversation' ? null : one, sort: null })}
          >
            {word}
          </button>
        ))}
        {children}
      </div>
    </>
  );
}

/** `label`: what the box is for. */
export function useAgentsBox(label: string): void {
  useSearchBox({
    label,
    text: currentLocation.value.parameters['q'] ?? '',
    isQuery: true,
    onEnter: (text) => {
      const last = lastOf(text);
      const q = meantText(withLast(text, null));
      pushParameters({ q: q || null, ...(last === null ? {} : { last, from: null, to: null }) });
    },
  });
}
