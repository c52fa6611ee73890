namespace DivCo.Children;

/// <summary>The values that a step carries from one step to the next although no checkpoint can hold them.</summary>
/// <param name="Names">Their paths, such as self.ema.</param>
/// <param name="Warning">The text for users, with the way to save them. It follows the trial's name.</param>
public sealed record CarriedState(IReadOnlyList<string> Names, string Warning)
{
    private const int MaxNames = 256;

    /// <summary>Returns a copy of bounded size, without control characters.</summary>
    public CarriedState Clean() =>
        new([.. Names.Take(MaxNames).Select(ChildFinding.Clean)], ChildFinding.CleanWarning(Warning));
}
