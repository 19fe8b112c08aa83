// How the search ranks results. The numbers are Sphinx's defaults. They give many pages the same
// score, and among those the guides should come first, then the reference and operating.
var Scorer = {
  objNameMatch: 11,
  objPartialMatch: 6,
  objPrio: { 0: 15, 1: 5, 2: -5 },
  objPrioDefault: 0,
  title: 15,
  partialTitle: 7,
  term: 5,
  partialTerm: 2,

  score: ([page, , , , score]) => {
    if (page.startsWith("docs/guides/")) return score + 2;
    return /^docs\/(reference|operating)\//.test(page) ? score + 1 : score;
  },
};
