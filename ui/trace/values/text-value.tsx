/** Renders a string value. Long text is collapsed to twelve lines, and expands on click. */
import './values.css';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { formatBytes } from '../../format.ts';
import { detectLayout, formatSql } from './text-layout.ts';
import { maxCollapsedLines } from './auto-expand.ts';

/** Enough for twelve lines of the widest panel. */
const maxExcerptChars = 4_000;
const maxInlineChars = 120;
const maxUrlLength = 2_000;
/** A match beyond this offset may fall outside the first twelve lines. */
const maxVisibleOffset = 300;

export interface TextValueProps {
  /** The attribute or JSON key, which helps to choose the layout. */
  readonly name: string;
  readonly text: string;
  /** The search term to highlight. */
  readonly pattern: RegExp | null;
}

export function TextValue({ name, text, pattern }: TextValueProps) {
  if (text === '') return <i class="quiet">empty</i>;
  if (text.length < maxUrlLength && /^https?:\/\/\S+$/.test(text) && URL.canParse(text))
    return (
      <a class="plain text" href={text} target="_blank" rel="noreferrer noopener">
        {text}
      </a>
    );
  if (text.length > maxInlineChars || text.includes('\n'))
    return <LongText name={name} text={text} pattern={pattern} />;
  return <bdi class="text">{highlightMatches(text, pattern)}</bdi>;
}

function LongText({ name, text, pattern }: TextValueProps) {
  const [isExpanded, setIsExpanded] = useState(false);
  const [isOverflowing, setIsOverflowing] = useState(false);
  const textRef = useRef<HTMLDivElement>(null);
  const layout = detectLayout(name, text);
  const fullText = layout === 'sql' ? formatSql(text) : text;
  const excerpt = isExpanded ? fullText : getExcerpt(fullText, pattern);
  useEffect(() => {
    const { current } = textRef;
    if (current === null) return undefined;
    const observer = new ResizeObserver(() => setIsOverflowing(current.scrollHeight > current.clientHeight + 1));
    observer.observe(current);
    return () => observer.disconnect();
  }, []);
  return (
    <>
      <div
        ref={textRef}
        dir="auto"
        class={`text ${layout}${isExpanded ? '' : ' folded'}`}
        {...(layout === 'frames' ? { role: 'group', 'aria-label': 'Stack trace' } : {})}
      >
        {highlightMatches(excerpt, pattern)}
      </div>
      {isExpanded || isOverflowing || excerpt.length < fullText.length ? (
        <button class="bare" aria-expanded={isExpanded} onClick={() => setIsExpanded(!isExpanded)}>
          {isExpanded ? 'Show less' : `Show all (${formatBytes(new Blob([text]).size)})`}
        </button>
      ) : null}
    </>
  );
}

/** Returns the first twelve lines, or the twelve that start near the first match. */
export function getExcerpt(text: string, pattern: RegExp | null): string {
  const sliceLines = (startOffset: number): string =>
    text
      .slice(startOffset, startOffset + maxExcerptChars)
      .split('\n', maxCollapsedLines)
      .join('\n');
  const matchOffset = pattern === null ? 0 : text.search(pattern);
  const head = sliceLines(0);
  if (matchOffset < maxVisibleOffset && matchOffset <= head.length) return head;
  const lineStart = text.lastIndexOf('\n', matchOffset) + 1;
  return `…${sliceLines(Math.max(lineStart, matchOffset - maxInlineChars))}`;
}

export function highlightMatches(text: string, pattern: RegExp | null): ComponentChildren {
  if (pattern === null || text.length > maxExcerptChars) return text;
  return text
    .split(new RegExp(`(${pattern.source})`, 'i'))
    .map((part, index) => (index % 2 === 1 ? <mark key={index}>{part}</mark> : part));
}
