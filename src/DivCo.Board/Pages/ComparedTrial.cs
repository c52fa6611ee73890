using DivCo.Api.V1;

namespace DivCo.Board.Pages;

/// <summary>A trial on the comparison page.</summary>
/// <param name="Steps">The steps that have a picture of samples.</param>
public sealed record ComparedTrial(Sweep Sweep, Trial Trial, IReadOnlyList<int> Steps);
