/**
 * Converts Markdown to Preact nodes. Messages are untrusted, so only the lexer of `marked` is used, never its HTML
 * output. HTML in a message is shown as text, images are never loaded, and links must be HTTP or HTTPS.
 */
import { Lexer, type MarkedToken, type Token } from 'marked';
import type { ComponentChildren } from 'preact';
import { highlightMatches } from '../values/text-value.tsx';

/** Longer messages are not parsed, because the lexer takes quadratic time on some input. */
const maxMarkdownChars = 12_000;

/** The lexer pads each table row to the width of the header, so a short message can produce millions of cells. */
const maxTableCells = 20_000;

/** Returns an upper bound on the number of table cells, without parsing the text. */
function estimateTableCells(text: string): number {
  const lines = text.split(/[\n\r]/);
  return lines.length * Math.max(...lines.map((line) => line.split('|').length));
}

/** Returns null if the text is blank, too large or nested too deeply. Matches of `pattern` are highlighted. */
export function renderMarkdown(text: string, pattern: RegExp | null): ComponentChildren[] | null {
  if (text.length > maxMarkdownChars || text.trim() === '' || estimateTableCells(text) > maxTableCells) return null;
  try {
    return renderTokens(Lexer.lex(text), { pattern, depth: 0, isInLink: false });
  } catch {
    return null;
  }
}

interface RenderContext {
  readonly pattern: RegExp | null;
  readonly depth: number;
  readonly isInLink: boolean;
}

const maxDepth = 24;

function renderTokens(tokens: readonly Token[], context: RenderContext): ComponentChildren[] {
  if (context.depth > maxDepth) throw new RangeError('the Markdown is nested too deeply');
  // Other token types come only from extensions, and none is installed.
  return tokens.map((token) => renderToken(token as MarkedToken, { ...context, depth: context.depth + 1 }));
}

function renderToken(token: MarkedToken, context: RenderContext): ComponentChildren {
  const renderChildren = ({ tokens }: { readonly tokens: readonly Token[] }) => renderTokens(tokens, context);
  const renderText = (text: string) => highlightMatches(text, context.pattern);
  switch (token.type) {
    case 'paragraph':
      return <p>{renderChildren(token)}</p>;
    // Not a heading element, because a message must not alter the outline of the page.
    case 'heading':
      return <p class="title">{renderChildren(token)}</p>;
    case 'blockquote':
      return <blockquote>{renderChildren(token)}</blockquote>;
    case 'list':
      return token.ordered ? (
        <ol start={Number(token.start)}>{renderTokens(token.items, context)}</ol>
      ) : (
        <ul>{renderTokens(token.items, context)}</ul>
      );
    case 'list_item':
      return <li>{renderChildren(token)}</li>;
    case 'table':
      return (
        <table>
          <thead>
            <tr>
              {token.header.map((cell, column) =>
                cell.text === '' ? <td key={column}>&nbsp;</td> : <th key={column}>{renderChildren(cell)}</th>,
              )}
            </tr>
          </thead>
          <tbody>
            {token.rows.map((cells, row) => (
              <tr key={row}>
                {cells.map((cell, column) => (
                  <td key={column}>{renderChildren(cell)}</td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      );
    case 'code':
      return <pre>{renderText(token.text)}</pre>;
    case 'codespan':
      return <code>{renderText(token.text)}</code>;
    case 'strong':
      return <strong>{renderChildren(token)}</strong>;
    case 'em':
      return <em>{renderChildren(token)}</em>;
    case 'del':
      return <del>{renderChildren(token)}</del>;
    case 'link':
    case 'image': {
      if (context.isInLink || !isWebUrl(token.href)) return renderText(token.raw);
      return (
        <a href={token.href} title={token.href} target="_blank" rel="noreferrer noopener">
          {token.type === 'image'
            ? renderText(`Image: ${token.text || token.href}`)
            : renderTokens(token.tokens, { ...context, isInLink: true })}
        </a>
      );
    }
    case 'text':
      return token.tokens === undefined ? renderText(token.text) : renderTokens(token.tokens, context);
    case 'escape':
      return token.text;
    case 'html':
      return token.block ? <p>{renderText(token.raw.trimEnd())}</p> : renderText(token.raw);
    // Shown although Markdown hides link definitions, because they are part of what the model read or wrote.
    case 'def':
      return <p>{renderText(token.raw.trimEnd())}</p>;
    case 'checkbox':
      return token.checked ? '☑ ' : '☐ ';
    case 'br':
      return <br />;
    case 'hr':
      return <hr />;
    default:
      return null;
  }
}

const isWebUrl = (url: string): boolean => /^https?:\/\/\S+$/i.test(url) && URL.canParse(url);
