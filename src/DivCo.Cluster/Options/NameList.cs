namespace DivCo.Cluster.Options;

/// <summary>A list of names that is compared by its content.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public sealed record NameList(string[] Names)
{
    public static readonly NameList Empty = new([]);

    public bool Equals(NameList? other) => other is not null && Names.SequenceEqual(other.Names);

    public override int GetHashCode() => HashCode.Combine(Names.Length, Names.FirstOrDefault());
}
