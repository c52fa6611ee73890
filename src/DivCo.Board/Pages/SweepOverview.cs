using DivCo.Api.V1;

namespace DivCo.Board.Pages;

/// <summary>The trials that the page of a sweep names outside its table.</summary>
/// <param name="Best">The best trials, best first.</param>
/// <param name="Cards">Those of the best trials that have pictures, and the baseline.</param>
/// <param name="Problems">Failed or collapsed trials that explain why the sweep failed or has no results.</param>
/// <param name="Stopped">Number of trials that a user has stopped. Only Resume continues them.</param>
/// <param name="NeedsInexact">True if trials wait until a user lets them continue as inexact.</param>
public sealed record SweepOverview(
    IReadOnlyList<Trial> Best,
    IReadOnlyList<ShownTrial> Cards,
    IReadOnlyList<Trial> Problems,
    int Stopped,
    bool NeedsInexact
);
