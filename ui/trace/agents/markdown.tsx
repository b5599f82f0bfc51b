/** Shows a chat message as Markdown. It appears as plain text until the parser has loaded, or if parsing fails. */
import './markdown.css';
import { signal } from '@preact/signals';
import { useMemo, useState } from 'preact/hooks';
import { TextValue, type TextValueProps } from '../values/text-value.tsx';
import type { renderMarkdown } from './render-markdown.tsx';

const renderer = signal<typeof renderMarkdown | null>(null);
// The parser is larger than the views that use it, so it must not delay them.
import('./render-markdown.tsx').then(
  (module) => (renderer.value = module.renderMarkdown),
  () => undefined,
);

/** A message that exceeds either limit starts collapsed. */
const maxExpandedChars = 2_000;
const maxExpandedLines = 40;

export function Markdown(props: TextValueProps) {
  const { text, pattern } = props;
  const render = renderer.value;
  const nodes = useMemo(() => render?.(text, pattern) ?? null, [render, text, pattern]);
  const [isExpandedOverride, setIsExpandedOverride] = useState<boolean | null>(null);
  if (nodes === null) return <TextValue {...props} />;
  const isLong = text.length > maxExpandedChars || text.split('\n').length > maxExpandedLines;
  const isExpanded = !isLong || (isExpandedOverride ?? pattern?.test(text) === true);
  return (
    <>
      <div class={isExpanded ? 'markdown' : 'markdown collapsed'} dir="auto">
        {nodes}
      </div>
      {isLong ? (
        <button class="bare" aria-expanded={isExpanded} onClick={() => setIsExpandedOverride(!isExpanded)}>
          {isExpanded ? 'Show less' : 'Show more'}
        </button>
      ) : null}
    </>
  );
}
