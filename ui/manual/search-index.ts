/** Full-text search over the sections of the manual. It needs no DOM. */
import MiniSearch, { type SearchOptions } from 'minisearch';

export interface SearchSection {
  /** The first section of a page has no fragment. */
  readonly url: string;
  /** The page's title in the sidebar. */
  readonly page: string;
  readonly heading: string;
  readonly text: string;
  /** Release notes rank after all other sections. */
  readonly isReleaseNote: boolean;
}

export interface SearchHit {
  readonly section: SearchSection;
  /** A passage of the text, split so that the parts at odd indexes are the matching words. */
  readonly excerpt: readonly string[];
}

const hitsMax = 30;
const excerptLength = 220;
const stopWords = new Set('a an and are can do does how i in is my of the to what'.split(' '));
/** Maps the words of questions to those of the headings. */
const synonyms = new Map([
  ['kept', 'keep'],
  ['set', 'configure'],
]);

const tokenize = (text: string): string[] => text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [];

/** Reduces "holds" to "hold", and "deleted" and "deletion" to "delet". A stem is always a prefix of its word. */
const stem = (word: string): string => word.replace(/(?<=.{4})(?:ions?|ings?|e[ds]?|(?<!s)s)$/, '');

/** Tried in order, until one finds something: all words, all words with typos, and any word. */
const strategies: readonly SearchOptions[] = [
  { combineWith: 'AND' },
  { combineWith: 'AND', fuzzy: 0.25 },
  { combineWith: 'OR' },
];

/** Indexes the sections, and returns a function that finds the best matches for a query. */
export function createSearch(sections: readonly SearchSection[]): (query: string) => SearchHit[] {
  const index = new MiniSearch<SearchSection>({
    idField: 'url',
    fields: ['page', 'heading', 'text'],
    tokenize,
    processTerm: (word) => (stopWords.has(word) ? null : stem(synonyms.get(word) ?? word)),
    searchOptions: { boost: { page: 2, heading: 3 }, prefix: (_, position, terms) => position === terms.length - 1 },
  });
  index.addAll(sections);
  const sectionsByUrl = new Map(sections.map((section) => [section.url, section]));

  return (query) => {
    const phrase = buildPhrasePattern(query);
    const results = strategies.map((options) => index.search(query, options));
    // A match in the release notes alone must not hide the looser matches in the guides.
    const hasGuide = (found: readonly { id: unknown }[]): boolean =>
      found.some(({ id }) => sectionsByUrl.get(id as string)?.isReleaseNote === false);
    return (results.find(hasGuide) ?? results.find(({ length }) => length > 0) ?? [])
      .flatMap(({ id, score, terms }) => {
        const section = sectionsByUrl.get(id as string);
        return section === undefined ? [] : { section, terms, score: score * getWeight(section, phrase) };
      })
      .toSorted((a, b) => Number(a.section.isReleaseNote) - Number(b.section.isReleaseNote) || b.score - a.score)
      .slice(0, hitsMax)
      .map(({ section, terms }) => ({ section, excerpt: extractExcerpt(section.text, phrase, terms) }));
  };
}

/**
 * Flags and metrics consist of common words, so only their sequence identifies them. Stop words may differ, because a
 * question has them in other places than its answer.
 */
function buildPhrasePattern(query: string): RegExp {
  if (query.includes('_')) return new RegExp(tokenize(query).join('_'), 'iu');
  const gap = '[^\\p{L}\\p{N}]+';
  const words = tokenize(query).filter((word) => !stopWords.has(word));
  return new RegExp(words.join(`${gap}(?:(?:${[...stopWords].join('|')})${gap})*`), 'iu');
}

function getWeight({ url, heading, text }: SearchSection, phrase: RegExp): number {
  const phraseWeight = phrase.test(heading) || phrase.test(text) ? 4 : 1;
  return phraseWeight * (url.includes('#') ? 1 : 2.5);
}

function extractExcerpt(text: string, phrase: RegExp, terms: readonly string[]): string[] {
  const word = new RegExp(`(?<![\\p{L}\\p{N}])((?:${terms.join('|')})[\\p{L}\\p{N}]*)`, 'iu');
  const position = (phrase.exec(text) ?? word.exec(text))?.index ?? 0;
  const start = text.lastIndexOf(' ', position - excerptLength / 4) + 1;
  const end = text.indexOf(' ', start + excerptLength);
  return `${start === 0 ? '' : '… '}${end === -1 ? text.slice(start) : `${text.slice(start, end)} …`}`.split(word);
}
