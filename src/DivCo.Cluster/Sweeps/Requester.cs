namespace DivCo.Cluster.Sweeps;

/// <summary>The user who asks for a change of a sweep.</summary>
/// <param name="Team">Null if the user's token has none.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record Requester(string Name, bool IsOperator, string? Team = null)
{
    internal bool MayChange(CoordinatorState sweep) => IsOperator || sweep.SubmittedBy == Name;

    /// <summary>Returns true for an operator who changes another user's sweep.</summary>
    internal bool Overrules(CoordinatorState sweep) => IsOperator && sweep.SubmittedBy is { } owner && owner != Name;
}
