using System.Text.RegularExpressions;

namespace DivCo.Tests;

/// <summary>An assertion for messages to people. It checks their fields and values, so that their wording can change.</summary>
internal static class MentionsAssertion
{
    extension(Assert)
    {
        /// <summary>Asserts that the message contains the values in this order. Numbers must be whole: 5 isn't found in 15 or 0.5.</summary>
        public static void Mentions(string? message, params string[] values)
        {
            Assert.NotEmpty(values);
            Assert.NotNull(message);
            var position = 0;
            foreach (var value in values)
            {
                var before = char.IsAsciiDigit(value[0]) ? @"(?<!\d\.?)" : "";
                var after = char.IsAsciiDigit(value[^1]) ? @"(?!\.?\d)" : "";
                var found = new Regex(before + Regex.Escape(value) + after).Match(message, position);
                Assert.True(
                    found.Success,
                    $"expected [{string.Join(", ", values)}] in this order, but '{value}' is missing in: {message}"
                );
                position = found.Index + found.Length;
            }
        }
    }
}
