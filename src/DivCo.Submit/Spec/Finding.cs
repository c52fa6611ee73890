namespace DivCo.Submit.Spec;

/// <summary>An error or a warning at a place in a sweep's settings.</summary>
/// <param name="Field">Empty if the finding is about no single field.</param>
internal sealed record Finding(Place Place, string Field, string Description);
