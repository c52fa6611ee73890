using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The settings of a search that leave out the searched loss terms. The winner has to beat them.</summary>
public static class Baseline
{
    /// <summary>Returns true if a trial has drawn <c>diversity_loss: none</c>, or 0 for each weight of an objective.</summary>
    public static bool Matches(Struct parameters)
    {
        var weights = parameters.Fields.Where(field => IsWeight(field.Key)).ToList();
        return parameters.Fields.GetValueOrDefault("diversity_loss")?.StringValue == "none"
            || (weights.Count > 0 && weights.TrueForAll(weight => weight.Value.Equals(Value.ForNumber(0))));
    }

    private static bool IsWeight(string path) => Objectives.All.Any(objective => objective.Weight == path);
}
