using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>What the user has decided about an <see cref="ImageProposal"/>.</summary>
/// <param name="Task">The value of <c>task</c>. Null if the user hasn't named it.</param>
/// <param name="Crop">The value of <c>dataset.crop</c>. Null to choose it by the images' sizes.</param>
/// <param name="Hours">Time to train. Null for ten minutes.</param>
internal sealed record ProposalOptions(string? Task, ImagePatterns Patterns, string? Crop = null, double? Hours = null);
