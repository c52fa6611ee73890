namespace DivCo.Collectives.Exchange;

/// <summary>
/// The position of a collective operation, such as an all-reduce, within a trial. All ranks use the same positions. Each rank must call collectives
/// in strictly increasing order.
/// </summary>
/// <param name="Update">Index of the update (one optimizer step) since the trial began.</param>
/// <param name="Bucket">Index of the collective within the update.</param>
public readonly record struct Operation(long Update, int Bucket) : IComparable<Operation>
{
    public int CompareTo(Operation other)
    {
        var byUpdate = Update.CompareTo(other.Update);
        return byUpdate != 0 ? byUpdate : Bucket.CompareTo(other.Bucket);
    }

    public static bool operator <(Operation left, Operation right) => left.CompareTo(right) < 0;

    public static bool operator >(Operation left, Operation right) => left.CompareTo(right) > 0;

    public static bool operator <=(Operation left, Operation right) => left.CompareTo(right) <= 0;

    public static bool operator >=(Operation left, Operation right) => left.CompareTo(right) >= 0;

    public override string ToString() => $"update {Update}, collective {Bucket}";
}
