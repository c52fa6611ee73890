namespace DivCo.Collectives.Exchange;

/// <summary>
/// The position of a collective operation, such as an all-reduce, within a trial. All ranks use the same positions. Each rank must call collectives
/// in strictly increasing order.
/// </summary>
/// <param name="Update">Position of the update in the trial. It rises with each update, but may skip numbers.</param>
/// <param name="Number">Position of the collective in the update.</param>
public readonly record struct Operation(long Update, int Number) : IComparable<Operation>
{
    /// <summary>Number of the all-reduce that sums an update's gradient. Those before it exchange losses, batch statistics and features.</summary>
    public const int GradientNumber = 16;

    public int CompareTo(Operation other)
    {
        var byUpdate = Update.CompareTo(other.Update);
        return byUpdate != 0 ? byUpdate : Number.CompareTo(other.Number);
    }

    public static bool operator <(Operation left, Operation right) => left.CompareTo(right) < 0;

    public static bool operator >(Operation left, Operation right) => left.CompareTo(right) > 0;

    public static bool operator <=(Operation left, Operation right) => left.CompareTo(right) <= 0;

    public static bool operator >=(Operation left, Operation right) => left.CompareTo(right) >= 0;

    public override string ToString() => $"update {Update}, collective {Number}";
}
