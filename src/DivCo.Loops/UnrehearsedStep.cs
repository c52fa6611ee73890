using DivCo.Api.V1;
using DivCo.Children;

namespace DivCo.Loops;

/// <summary>The facts about a step that a child has only constructed.</summary>
/// <param name="Loader">The trial's fields below <c>loader</c>. Null if it needs none.</param>
/// <param name="Validates">True if the step has a validation.</param>
public sealed record UnrehearsedStep(StepObservations Observations, LoaderSpec? Loader, bool Validates);
