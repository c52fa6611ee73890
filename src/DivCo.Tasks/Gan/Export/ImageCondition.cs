using DivCo.Tasks.Pictures;

namespace DivCo.Tasks.Gan;

/// <summary>A condition for which <see cref="ImageWriter"/> generates images.</summary>
/// <param name="Number">The model's number of the condition. With an input, it only selects the direction of the translation.</param>
/// <param name="Name">Start of the paths of its images, below the output folder.</param>
/// <param name="Input">An image to translate. Null to use the model's own condition.</param>
public sealed record ImageCondition(int Number, string Name, InputImage? Input = null);
