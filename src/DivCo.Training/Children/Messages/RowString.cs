namespace DivCo.Training.Children;

/// <summary>A string of a row of the data, such as its prompt, or one that <c>sample</c> has returned for it.</summary>
internal sealed record RowString(string Name, string Value, bool IsSample)
{
    /// <summary>The most characters that a child sends of one string.</summary>
    public const int MaxLength = 10_000;
}
