using System.Globalization;
using System.Text.Json.Serialization;

namespace DivCo.Cluster.Storage;

/// <param name="Machine">The machine that the silo runs on. Null if it's unknown.</param>
/// <param name="ChangedIn">The version of the table in which the row last changed.</param>
internal sealed record MembershipRow(MembershipEntry Entry, Machine? Machine, int ChangedIn = 0)
{
    [JsonIgnore]
    public string ETag => ChangedIn.ToString(CultureInfo.InvariantCulture);
}
