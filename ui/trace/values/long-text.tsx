/** A text as people can read it: twelve lines of it, and all of it on a click. */
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { formatBytes } from '../../format.ts';
import { lookOf, sqlLines } from './text-look.ts';
import { linesMost } from './unfolded.ts';

/** Twelve lines of the widest panel. */
const charactersMost = 4_000;
const shortMost = 120;
const linkMost = 2_000;
/** What is found further behind may be below the twelve lines. */
const nearMost = 300;

interface TextProps {
  /** Of the attribute or entry: it tells how the text is laid out. */
  readonly name: string;
  readonly text: string;
  /** What the reader looks for. */
  readonly pattern: RegExp | null;
}

export function Text({ name, text, pattern }: TextProps) {
  if (text === '') return <i class="quiet">empty</i>;
  if (text.length < linkMost && /^https?:\/\/\S+$/.test(text) && URL.canParse(text))
    return (
      <a class="plain text" href={text} target="_blank" rel="noreferrer noopener">
        {text}
      </a>
    );
  if (text.length > shortMost || text.includes('\n')) return <LongText name={name} text={text} pattern={pattern} />;
  return <bdi class="text">{marked(text, pattern)}</bdi>;
}

function LongText({ name, text, pattern }: TextProps) {
  const [isAll, setIsAll] = useState(false);
  const [isCut, setIsCut] = useState(false);
  const element = useRef<HTMLDivElement>(null);
  const look = lookOf(name, text);
  const whole = look === 'sql' ? sqlLines(text) : text;
  const part = isAll ? whole : partOf(whole, pattern);
  useEffect(() => {
    const { current } = element;
    if (current === null) return undefined;
    const observer = new ResizeObserver(() => setIsCut(current.scrollHeight > current.clientHeight + 1));
    observer.observe(current);
    return () => observer.disconnect();
  }, []);
  return (
    <>
      <div
        ref={element}
        dir="auto"
        class={`text ${look}${isAll ? '' : ' folded'}`}
        {...(look === 'frames' ? { tabIndex: 0, role: 'group', 'aria-label': 'Stack trace' } : {})}
      >
        {marked(part, pattern)}
      </div>
      {isAll || isCut || part.length < whole.length ? (
        <button class="bare" aria-expanded={isAll} onClick={() => setIsAll(!isAll)}>
          {isAll ? `only ${linesMost} lines` : `all ${formatBytes(new Blob([text]).size)}`}
        </button>
      ) : null}
    </>
  );
}

/** Twelve lines: the first ones, or those from where the pattern is found. */
export function partOf(text: string, pattern: RegExp | null): string {
  const linesFrom = (from: number): string =>
    text
      .slice(from, from + charactersMost)
      .split('\n', linesMost)
      .join('\n');
  const found = pattern === null ? 0 : text.search(pattern);
  if (found < nearMost) return linesFrom(0);
  const line = text.lastIndexOf('\n', found) + 1;
  return `…${linesFrom(Math.max(line, found - shortMost))}`;
}

function marked(text: string, pattern: RegExp | null): ComponentChildren {
  if (pattern === null || text.length > charactersMost) return text;
  return text
    .split(new RegExp(`(${pattern.source})`, 'i'))
    .map((part, index) => (index % 2 === 1 ? <mark key={index}>{part}</mark> : part));
}
