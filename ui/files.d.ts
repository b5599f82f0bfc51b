/** Types for the non-script imports that Vite handles. */
declare module '*.css' {}
/** The URL of a bundled worker. */
declare module '*?worker&url' {
  const url: string;
  export default url;
}
/** The HTML of a self-contained page (saved/build.ts). */
declare module '*?page' {
  const html: string;
  export default html;
}
