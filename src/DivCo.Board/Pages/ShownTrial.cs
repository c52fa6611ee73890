using DivCo.Api.V1;

namespace DivCo.Board.Pages;

/// <summary>A trial that a page shows with its pictures.</summary>
/// <param name="Steps">The steps that have a picture of samples.</param>
public sealed record ShownTrial(Sweep Sweep, Trial Trial, IReadOnlyList<int> Steps);
