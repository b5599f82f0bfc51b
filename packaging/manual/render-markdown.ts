/**
 * Renders one Markdown page as GitHub does, with the same anchors. The output has no inline styles or scripts, which
 * the content security policy of the web UI forbids.
 */
import { renderMermaidSVG } from 'beautiful-mermaid';
import GithubSlugger from 'github-slugger';
import { Marked, type MarkedToken, type Token, type Tokens } from 'marked';

/** A heading, and the plain text up to the next one. The first section has the page's title. */
export interface Section {
  readonly depth: number;
  readonly heading: string;
  readonly anchor: string;
  text: string;
}

export interface RenderedMarkdown {
  readonly html: string;
  readonly sections: readonly Section[];
}

export const escapeHtml = (text: string): string => text.replaceAll(/[&<>"]/g, (char) => `&#${char.charCodeAt(0)};`);

/** `resolveLink` maps the target of each relative link or image to its URL in the site. */
export function renderMarkdown(markdown: string, resolveLink: (target: string) => string): RenderedMarkdown {
  const anchors = new Map<Token, string>();
  const marked = new Marked({
    // Bare URLs in the manual are examples, such as http://loki:3100, so they do not become links.
    tokenizer: { url: () => undefined },
    renderer: {
      heading(token) {
        const [tag, anchor] = [`h${token.depth}`, anchors.get(token) ?? ''];
        const link = `<a class="anchor" href="#${anchor}" aria-label="Link to this section"></a>`;
        return `<${tag} id="${anchor}">${this.parser.parseInline(token.tokens)}${token.depth === 1 ? '' : link}</${tag}>\n`;
      },
      // Elements that scroll sideways must be focusable, or a keyboard could not scroll them.
      code: ({ text, lang }) =>
        lang === 'mermaid' ? renderDiagram(text) : `<pre tabindex="0"><code>${escapeHtml(text)}</code></pre>\n`,
      table(token) {
        return renderTable(token, (tokens) => this.parser.parseInline(tokens));
      },
      // Browsers break lines after a hyphen, which would split a flag.
      codespan: ({ text }) => `<code>${escapeHtml(text).replaceAll(/--[\w-]+/g, '<span>$&</span>')}</code>`,
    },
  });
  const tokens = marked.lexer(markdown) as MarkedToken[];
  void marked.walkTokens(tokens, (token) => {
    const link = token as MarkedToken;
    if ((link.type === 'link' || link.type === 'image') && !/^(?:[a-z]+:|#)/.test(link.href))
      link.href = resolveLink(link.href);
  });

  const slugger = new GithubSlugger();
  const sections: Section[] = [];
  for (const token of tokens) {
    const text = toPlainText(token).replaceAll(/\s+/g, ' ').trim();
    const current = sections.at(-1);
    if (token.type === 'heading') {
      const anchor = slugger.slug(text);
      anchors.set(token, anchor);
      sections.push({ depth: token.depth, heading: text, anchor, text: '' });
    } else if (current !== undefined) current.text = `${current.text} ${text}`.trim();
  }
  return { html: marked.parser(tokens), sections };
}

function toPlainText(token: MarkedToken): string {
  const join = (tokens: readonly Token[], separator = ''): string =>
    (tokens as readonly MarkedToken[]).map(toPlainText).join(separator);
  if (token.type === 'table')
    return token.rows.flatMap((row) => row.flatMap(({ tokens }) => join(tokens) || [])).join(' · ');
  if (token.type === 'list') return join(token.items, ' ');
  if (token.type === 'list_item' || token.type === 'blockquote') return join(token.tokens, ' ');
  if (token.type === 'html' || (token.type === 'code' && token.lang === 'mermaid')) return ' ';
  if ('tokens' in token && token.tokens !== undefined) return join(token.tokens);
  return 'text' in token ? token.text : ' ';
}

/** On a phone, a table of sentences is `stacked`: each cell has its own line, labeled with its column's heading. */
function renderTable({ header, rows }: Tokens.Table, renderInline: (tokens: Token[]) => string): string {
  const labels = header.map(({ tokens }) => escapeHtml((tokens as MarkedToken[]).map(toPlainText).join('')));
  const renderRow = (cells: readonly Tokens.TableCell[]): string => {
    const html = cells.map(({ tokens, text, align, header: isHeader }, column) => {
      const tag = isHeader && text !== '' ? 'th' : 'td';
      const label = isHeader || column === 0 ? '' : ` data-label="${labels[column]}"`;
      return `<${tag}${align === null ? '' : ` align="${align}"`}${label}>${renderInline(tokens)}</${tag}>`;
    });
    return `<tr>${html.join('')}</tr>\n`;
  };
  const isStacked = rows.flat().some(({ text }) => text.length > 80);
  return `<div class="scrolls${isStacked ? ' stacked' : ''}" tabindex="0"><table>
<thead>${renderRow(header)}</thead><tbody>${rows.map(renderRow).join('')}</tbody></table></div>\n`;
}

/** The library's styles load a web font, so ui/manual/manual.css replaces them. */
function renderDiagram(source: string): string {
  const svg = renderMermaidSVG(source, { transparent: true, padding: 8 })
    .replace(/<style>.*?<\/style>/s, '')
    .replaceAll(/ style="[^"]*"/g, '');
  return `<div class="scrolls diagram" tabindex="0" role="img" aria-label="${escapeHtml(source)}">${svg}</div>\n`;
}
